/** Translates the schedules of Spring and Quartz into the notation that a node parses. */
package io.github.lockd.internal.cron;
