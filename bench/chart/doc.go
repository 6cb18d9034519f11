// Package chart renders benchmark results in SVG format, as line charts or as a list of ratios.
package chart
