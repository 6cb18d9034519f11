// Package seeds runs randomized tests and reads their sizes from the environment.
//
//   - LOCKD_SEED is the first seed. The default is 1.
//   - LOCKD_SEEDS is the number of seeds. Each test has its own default.
//   - LOCKD_FAILURES is the number of failed seeds after which a test stops. The default is 1.
//
// The package imports only the standard library, so every test can use it.
package seeds
