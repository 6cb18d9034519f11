// Package clients is the suite of scenarios that every client of lockd passes, whatever its language. It runs on Unix.
//
//	clients.Run(t, "python3", "driver.py")
//
// The command is a driver: a small program that turns lines of JSON into calls of the client's public API. It has no retries and no
// timers of its own. The suite starts one for each client of a scenario, and puts a proxy between it and a real cluster.
//
// # Requests and answers
//
// A driver reads one request per line from standard input, in UTF-8. It runs requests concurrently, and writes one answer for each to
// standard output. It exits at the end of its input. A scenario that fails shows the driver's standard error.
//
//	→ {"id":2,"op":"lock","names":["a"]}
//	← {"id":2,"token":7,"floor":7,"previous":"unknown"}
//	→ {"id":3,"op":"lock","names":["a"],"wait_ms":0}
//	← {"id":3,"error":"not-acquired","message":"the client's own words"}
//
// A field with ? may be missing. In an answer, a missing field or null counts as 0, "" or false. A value is text, stored as UTF-8.
// The field "of" is the id of the earlier request that made the hold, the wait or the stream.
//
//	op         fields                         answer
//	connect    endpoints, ttl_ms, identity,   (the first request: makes the client, which may connect now or later)
//	           credential?
//	close                                     (closes the client)
//	lock       names, shared?, slots?,        token, floor, previous, slot (from 0; only read with slots)
//	           count?, priority?, value?,
//	           parent?, reentrant?,           (parent is the id of the enclosing lock's request)
//	           wait_ms? (0: a try; missing: for ever)
//	with       name                           (runs a function under the with-lock wrapper)
//	finish     of                             (lets the function of a with request return)
//	campaign   name, value                    token
//	lease      name, ttl_ms, wait_ms?         token, ref (ID.TOKEN.NAME, the id in hexadecimal). Nothing renews it but renew
//	           and the options of lock
//	adopt      ref                            (makes a lease from its reference, for renew, take and release)
//	renew      of, ttl_ms
//	take       of, ttl_ms                     token, ref (takes a lease over; the new lease goes by the id of this request)
//	held       of                             held, valid (true if validity remains)
//	set_value  of, value                      (of a lock or a leadership)
//	release    of                             (of a lock, a leadership or a lease)
//	cancel     of                             (cancels a lock, campaign, lease, watch or observe; does nothing if that has ended)
//	check      name, token                    validity: valid, stale or free
//	leader     name                           token (0: nobody leads), value, identity
//	observe    name                           (only when it is cancelled or fails)
//	watch      name, prefix?, current?,       (only when it is cancelled or fails)
//	           after? (a revision)
//
// Lock requests contend with each other unless one re-enters the lock of an ancestor. The words for
// previous and how are unknown, released, closed, expired, broken, "handed on" and forgotten.
//
// The errors are not-acquired (a try, or wait_ms has passed), cancelled, wrong-kind, invalid, not-held (also a lease that is gone),
// already-held, unsupported, lost, broken, unauthenticated, forbidden and closed. Any other error
// may have any other word.
//
// # Events
//
// A line with "event" is no answer. Its id is that of the request which made the hold or the stream.
//
//	{"id":2,"event":"lost","error":"lost"}
//	{"id":3,"event":"entered","token":7}
//	{"id":4,"event":"leader","token":7,"value":"v","identity":"me"}
//	{"id":5,"event":"change","kind":"ended","name":"a","token":7,"how":"released","value":"v","revision":"..."}
//
// The driver writes lost when the client signals, unasked, that a lock or a leadership is lost; error is broken if an operator broke it,
// else lost. It may also write it for a lease, and after release or close. It writes leader for each item of observe, with token 0 when
// nobody leads. It writes change for each item of watch. The kinds are granted, ended, waiting, gave-up, value, breaking, slots, resync,
// and current, which ends the state that follows a resync. A revision is any string that the same driver takes as after.
// The driver writes entered when the function of a with request starts.
package clients
