// Package typescript tests the TypeScript client and its examples against real nodes. There is no Go to import.
package typescript
