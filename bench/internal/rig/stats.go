package rig

import "slices"

// Median returns the median of values, which must not be empty.
func Median(values []float64) float64 {
	values = slices.Sorted(slices.Values(values))
	n := len(values)
	return (values[(n-1)/2] + values[n/2]) / 2
}

// MedianAdvantage returns the factor by which subject outperforms other. Both slices hold one value
// per round, and the result is the median of the per-round ratios.
func MedianAdvantage(subject, other []float64, higherIsBetter bool) float64 {
	var ratios []float64
	for i := range min(len(subject), len(other)) {
		if higherIsBetter {
			ratios = append(ratios, subject[i]/other[i])
		} else {
			ratios = append(ratios, other[i]/subject[i])
		}
	}
	return Median(ratios)
}
