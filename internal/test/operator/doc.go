// Package operator tests the procedures of the operations manual in random order.
//
// A seed selects a deployment and a sequence of procedures, which run against real nodes on an
// in-memory network and on fake time. Some runs use the procedures from the manual of version
// 0.2.0, because those must keep working. The test checks four invariants:
//
//   - No endpoint grants a lock that is held, and tokens never decrease.
//   - The cluster serves requests while a majority of its machines is healthy.
//   - Autopilot never lowers fault tolerance, and never removes or demotes a healthy node.
//   - A successful backup contains every grant that was acknowledged before the backup started.
//
// Every procedure must also complete. The package contains only tests.
package operator
