/**
 * Runs a real, empty lockd node for each test of an application.
 *
 * <p>With JUnit 5, use {@link io.github.lockd.testing.LockdExtension}. With any other framework,
 * start and close a {@link io.github.lockd.testing.LockdNode}. Both need the {@code lockd} binary
 * on the {@code PATH} or in {@code LOCKD_BINARY}.
 */
package io.github.lockd.testing;
