/**
 * The implementation of the client.
 *
 * <p>The state of sessions and requests belongs to one thread, the loop. A public method validates
 * its arguments and submits an {@code Operation}. Only holds are shared with other threads, so that
 * their validity can be checked even if the loop is late.
 */
package io.github.lockd.internal;
