package io.github.lockd;

import java.net.InetAddress;
import java.net.UnknownHostException;

/** Resolves the host names of nodes. The client calls it for each connection attempt. */
@FunctionalInterface
public interface HostResolver {
    /**
     * Returns all addresses of a host. If the call fails or is slow, the client uses the previous
     * addresses.
     */
    InetAddress[] resolve(String host) throws UnknownHostException;
}
