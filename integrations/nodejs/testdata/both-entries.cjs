module.exports = { ...require("lockd"), ...require("lockd/guard") };
