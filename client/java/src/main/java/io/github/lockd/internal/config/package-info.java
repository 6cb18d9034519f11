/** The validated settings of a client: endpoints, identity, TLS and credentials. */
package io.github.lockd.internal.config;
