// Package chart renders benchmark results as a grid of line charts in SVG format.
package chart
