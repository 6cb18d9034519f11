/** Clocks, threads, logging and argument checks. */
package io.github.lockd.internal.util;
