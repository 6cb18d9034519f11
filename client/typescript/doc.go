// Package typescript tests the TypeScript client and its examples against real nodes. It has no Go
// API.
package typescript
