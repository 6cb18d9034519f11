package peers

// OrderEndWait ends the wait after a restore or recovery. It takes no node.
const OrderEndWait OrderKind = "end-wait"
