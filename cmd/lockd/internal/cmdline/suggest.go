package cmdline

import "fmt"

// Suggest returns a "did you mean" suffix for the candidate closest to word, or "" if no candidate
// is close.
func Suggest(word string, candidates []string, prefix string) string {
	best, minDistance := "", max(1, len(word)/3)+1
	for _, candidate := range candidates {
		if d := editDistance(word, candidate); d < minDistance && len(candidate) > 1 {
			best, minDistance = candidate, d
		}
	}
	if best == "" {
		return ""
	}
	return fmt.Sprintf("; did you mean %s%s?", prefix, best)
}

// editDistance returns the number of insertions, deletions, substitutions and adjacent
// transpositions needed to turn a into b.
func editDistance(a, b string) int {
	previousRow, row := make([]int, len(b)+1), make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		nextRow := make([]int, len(b)+1)
		nextRow[0] = i + 1
		for j := range len(b) {
			cost := 1
			if a[i] == b[j] {
				cost = 0
			}
			nextRow[j+1] = min(row[j]+cost, row[j+1]+1, nextRow[j]+1)
			if i > 0 && j > 0 && a[i] == b[j-1] && a[i-1] == b[j] {
				nextRow[j+1] = min(nextRow[j+1], previousRow[j-1]+1)
			}
		}
		previousRow, row = row, nextRow
	}
	return row[len(b)]
}
