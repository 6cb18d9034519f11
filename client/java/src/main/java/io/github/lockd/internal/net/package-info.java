/**
 * Connections, failover and retries.
 *
 * <p>A {@link io.github.lockd.internal.net.Dialer} does everything that can block, on worker
 * threads. It hands finished connections to the {@link io.github.lockd.internal.net.Transport},
 * which runs on the {@link io.github.lockd.internal.net.Loop}.
 */
package io.github.lockd.internal.net;
