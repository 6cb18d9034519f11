// Package words contains forbidden text. TODO: remove it.
package words

// Limit has this value because of issue 7.
const Limit = 1
