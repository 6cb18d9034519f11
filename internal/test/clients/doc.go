// Package clients is a conformance suite that runs the same scenarios against every lockd client,
// regardless of its language. It runs only on Unix.
//
//	clients.Run(t, "python3", "driver.py")
//
// The command starts a driver, which is a small program that translates JSON lines into calls to
// the client's public API. A driver must not add its own retries or timers. The suite starts one
// driver for each client in a scenario, and connects it to a real cluster through a proxy that
// injects faults.
//
// # Requests and responses
//
// A driver reads one UTF-8 request per line from standard input. It handles requests concurrently,
// writes one response per request to standard output, and exits at EOF. The client's warnings must
// reach standard error, which the suite also logs if a scenario fails.
//
//	→ {"id":2,"op":"lock","names":["a"]}
//	← {"id":2,"token":7,"floor":7,"previous":"unknown"}
//	→ {"id":3,"op":"lock","names":["a"],"wait_ms":0}
//	← {"id":3,"error":"not-acquired","message":"any text"}
//
// In the table below, a question mark denotes an optional field. The "of" field is the ID of the
// earlier request that created the hold, wait or stream. Lock values are UTF-8 text. In a response,
// a missing or null field is treated as 0, "" or false.
//
//	Op         Request fields                 Response fields and behavior
//
//	connect    endpoints, ttl_ms, identity?,  Creates the client, which may connect lazily.
//	           program?, credential?,         This is always the first request.
//	           insecure?,                     An absent option has the client's default, which
//	           ca_file?, cert_file?,          can come from the environment.
//	           key_file?, credential_file?,   block installs hooks; see "Blocked application code".
//	           block?, prefer?, timeout_ms?   prefer is leader or learners. timeout_ms is the
//	                                          client's request timeout.
//	block                                     Makes the hooks block from now on. Responds after an
//	                                          item event (name) for each hook.
//	close                                     Closes the client.
//	shutdown   wait_ms                        drained (true if all work finished within wait_ms)
//	exit                                      Exits normally, without a response, while functions
//	                                          and an idle thread are alive. If the guide requires
//	                                          a shutdown, its timeout is 100 ms.
//	lock       names, shared?, slots?,        token, floor, PREVIOUS, slot
//	           count?, priority?, value?,     slot is zero-based and checked only with slots.
//	           parent?, reentrant?,           parent is the request ID of the enclosing lock.
//	           wait_ms?, at_least_ms?,        wait_ms 0 does not wait; the default is no limit.
//	           prepare?, background?,         prepare registers a handover callback. background
//	           delay_ms?, timeout_ms?, JOB    selects the release that does not block. delay_ms is
//	                                          the lock-delay. timeout_ms limits the whole request.
//	with       name, background?, nested?,    Runs a function that ignores all signals under the
//	           delay_ms?, timeout_ms?, JOB,   with-lock helper. With nested, the function requests
//	           wait_ms?, at_least_ms?,        the same lock, without an explicit parent, and ends
//	           detached?                      with that error. With detached, a task that the
//	                                          function does not wait for makes the request.
//	work       names, deadline_ms             Runs one nested block per name, and passes the caller's
//	                                          deadline only to the outermost. The innermost function
//	                                          ends with the deadline's error when it is signaled.
//	burst      name, count, slots?, shared?   granted, failed, kind (of the first failure), cpu_us
//	                                          Runs count concurrent callers, each with an empty block.
//	elect      name, priority?, value?,       Runs such a function in the callback election, until
//	           at_most_ms?, slots?, shared?   it returns or fails while it leads.
//	finish     of, fail?, interrupt?          Ends the function of a with, elect, lead or lock
//	                                          request. It follows that function's last event. The
//	                                          first two can end with an error (fail), or with the
//	                                          language's cancellation (interrupt).
//	campaign   name, value, priority?,        token
//	           at_most_ms?
//	progress   of                             Restarts the at_most_ms timer of a lock, campaign,
//	                                          with or elect request.
//	lead       name, priority?,               Runs one term of the election loop with yielding
//	           yield_after_ms                 enabled. Responds after it has resigned.
//	nominate   of, name, waiter?              Nominates a waiter, given by its index in the queue.
//	hand_over  of, name, waiter?, wait_ms     Hands the lock over; wait_ms limits the preparation.
//	break      name, token, by?, reason?,     Breaks a hold.
//	           grace_ms?, now?
//	lease      name or names, ttl_ms, and     token, floor, PREVIOUS, ref (ID.TOKEN.NAME, ID in hex)
//	           the options of lock            The lease is not renewed automatically.
//	adopt      ref                            Creates a handle for renew, take, set_value and
//	                                          release.
//	renew      of, ttl_ms                     Renews a lease. floor, and BREAK if the lease is being
//	                                          broken or the request failed because it was broken.
//	take       of, ttl_ms                     token, floor, ref
//	                                          Takes over a lease under this request's ID.
//	held       of                             held, valid (true if any validity remains)
//	set_value  of, value                      Sets the value of a lock, campaign or lease.
//	release    of, after_ms?, outcome?,       Releases a lock, campaign or lease. after_ms delays
//	           exit_code?, message?           the release of a lease.
//	dispose    of                             Ends the block that owns a lease, such as a with
//	                                          statement. Does nothing if the language has none.
//	cancel     of                             Cancels a lock, campaign, lease, watch or observe
//	                                          request. Does nothing if the request has finished.
//	set_pool   name, count?, names?,          Sets a pool. names lists its items. With the field
//	           settle_ms?                     any, a lock or lease request names a pool, and its
//	                                          response has item and pool_count.
//	delete_pool  name                         Deletes a pool.
//	shards     name, value                    Runs the shards of a pool until a shutdown or an
//	                                          error. Each function ignores its signal, and ends
//	                                          with a finish request that also has its token.
//	check      name, token                    validity (valid, stale or free)
//	leader     name                           token (0 if there is no leader), value, identity
//	holder     name, liveness?                Reads the first holder: token, identity, ORIGIN, and
//	                                          BREAK if one is pending. With liveness, also state,
//	                                          keepalive_age_ms, disconnected_ms and expires_in_ms.
//	waiters    name                           Responds after an item event for each waiter.
//	list       name (a prefix)                Responds after an item event for each lock.
//	observe    name                           Responds only when it is canceled or fails.
//	watch      name, prefix?, current?,       Responds only when it is canceled or fails.
//	           after? (a revision)
//
// ORIGIN stands for the fields program, account and trace_id. BREAK stands for by, by_account (the
// operator's authenticated identity) and reason. PREVIOUS stands for previous, previous_outcome
// (unknown, succeeded, failed or interrupted) and previous_exit_code, which may be absent. JOB
// stands for every?, attempts?, retry_failed?, expect_every_ms? and at_most_ms?, whose values may be
// invalid.
//
// Lock requests from one driver compete with each other like requests from different clients. The
// exception is a reentrant request for a lock that its parent, or an earlier ancestor, holds.
//
// The "previous" and "how" fields contain an end reason: unknown, released, closed, expired,
// broken, "handed on" or forgotten.
//
// The "error" field is one of not-acquired (the lock was not granted within wait_ms), cancelled,
// wrong-kind, invalid, not-held (also used for a lease that has ended), already-held, unsupported,
// no-pool, lost, broken, unauthenticated, forbidden, closed, unavailable or deadline (the
// caller's). Other errors may use any other string. Three errors take precedence over their general
// forms: skipped and missed over not-acquired, and time-limit over lost. With not-acquired and
// missed, "identity" is the holder that the error names. The "kind" field has the error's class, if
// it has one: busy, lost, unavailable or invalid.
//
// # Events
//
// A line with an "event" field is an event rather than a response. Its ID identifies the request
// that created the hold or stream.
//
//	{"id":2,"event":"lost","error":"lost"}
//	{"id":3,"event":"entered","token":7}
//	{"id":4,"event":"leader","token":7,"value":"v","identity":"me"}
//	{"id":5,"event":"change","kind":"ended","name":"a","token":7,"how":"released","revision":"..."}
//
// The driver writes the following events:
//
//   - lost, when the client signals that a lock, leadership or lease was lost. The driver must not
//     poll for the loss. The error is "broken" if an operator broke the hold, "time-limit" after
//     at_most_ms, and "lost" otherwise. A break also has BREAK. The driver may also write
//     this event after a release or close.
//   - entered, when the function of a with, work or elect request starts, or a lead request is
//     elected. For work, "deadline" is true if the function can see the deadline or its signal.
//   - entered and stopping for each function of a shards request, with token, item and pool_count.
//   - detached, when the task of a with request has received the lock.
//   - stopping, when the client signals the function of an elect request to stop.
//   - yielding, when the client signals a leader to stop for a candidate with a higher priority.
//     The leader's work continues until the finish request.
//   - nominated, when the callback of a request with prepare starts.
//   - item, for each waiter (identity, priority, value) or listed lock (name, and the numbers of
//     holders and waiting).
//   - leader, for each item that observe yields. The token is 0 if there is no leader.
//   - change, for each item that watch yields, including its value, ORIGIN and BREAK. The kind is
//     granted, ended, waiting, gave-up, value, breaking, slots, resync or current. A current event
//     marks the end of the state that follows a resync. The revision is any string that the same
//     driver accepts in the "after" field.
//
// # Blocked application code
//
// The "block" field of connect selects the hooks that the driver installs:
//
//   - logger: a handler for the client's log messages or warnings, at every level.
//   - callbacks: every callback that the client offers, for every later request. A callback for the
//     loss of a hold is registered before the one that writes the lost event.
//   - exporter: a trace exporter that is called for each span as it ends.
//   - resolver: a replacement for name resolution, which maps localhost to 127.0.0.1 by itself.
//
// After the block request, a hook writes a blocked event with its name and the ID of the connect
// request, and never returns. Code that runs in an event loop blocks by awaiting. If a client
// cannot meet the scenario, connect fails as unsupported, and the suite skips with that message.
package clients
