/**
 * Lets a service reject requests from clients that no longer hold its lock.
 *
 * <p>A holder can be paused, for example by garbage collection, and then write after its lock was
 * granted to another client. Only the resource can reject that write. The holder therefore sends a
 * {@link io.github.lockd.guard.FencingToken} with each request, and the service checks it with a
 * {@link io.github.lockd.guard.Gate}, or with {@link io.github.lockd.guard.Holders} for a
 * semaphore. The headers and status codes are the same in all lockd clients.
 *
 * <p>{@link io.github.lockd.guard.FencingFilter} guards the JDK's HTTP server. Other frameworks
 * need a few lines, as in this servlet filter:
 *
 * <pre>{@code
 * Filter fencing = (request, response, chain) -> {
 *     var http = (HttpServletRequest) request;
 *     String resource = http.getRequestURI().substring(1); // the name of the lock
 *     try (var permit = gate.enter(resource, FencingToken.fromHeaders(http::getHeader))) {
 *         chain.doFilter(request, response);
 *     } catch (FencingException e) {
 *         ((HttpServletResponse) response).sendError(e.httpStatus(), e.getMessage());
 *     }
 * };
 * }</pre>
 *
 * <p>Guard reads as well as writes. Until the service has seen the new holder's token, the previous
 * holder can still modify data that the new holder has read.
 *
 * <p>A token is not a credential. Authenticate requests first.
 */
package io.github.lockd.guard;
