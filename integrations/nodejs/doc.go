// Package nodejs tests the built TypeScript client with the tools of a Node.js project: require and
// import, Jest, Vitest, esbuild and the TypeScript compiler. It contains only tests.
//
// The tests require Node.js, and npm ci in the repository root and in integrations.
package nodejs
