// Package toy is the sample code in which the tests plant bugs.
package toy

// Sum adds the numbers.
func Sum(numbers ...int) int {
	sum := 0

	for _, n := range numbers {
		sum += n
	}
	return sum
}

// Product multiplies the numbers. No test covers it.
func Product(numbers ...int) int {
	product := 1
	for _, n := range numbers {
		product *= n
	}
	return product
}
