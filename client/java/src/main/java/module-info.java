/** A client for the lockd lock and leader election service. */
module io.github.lockd {
    requires static jdk.httpserver;

    exports io.github.lockd;
    exports io.github.lockd.guard;
    exports io.github.lockd.testing;
}
