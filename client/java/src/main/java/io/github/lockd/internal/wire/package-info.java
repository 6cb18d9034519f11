/** The encoding of the client protocol. */
package io.github.lockd.internal.wire;
