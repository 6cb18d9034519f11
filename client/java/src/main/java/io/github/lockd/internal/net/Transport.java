package io.github.lockd.internal.net;

import io.github.lockd.RejectedException;
import io.github.lockd.internal.config.Config;
import io.github.lockd.internal.util.Clock;
import io.github.lockd.internal.util.Text;
import io.github.lockd.internal.wire.Codes;
import io.github.lockd.internal.wire.Message;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.function.Supplier;

/** Delivers calls to the cluster, across retries and failovers. It runs on the loop. */
public final class Transport {
    /** Half of a node's limit, which leaves room for urgent and withdrawn calls. */
    private static final int MAX_IN_FLIGHT = 512;
    private static final long TICK = 25 * Clock.MILLISECOND;
    /** The time for which a retryable failure or a stalled disk can explain a timeout. */
    private static final long HINT_LIFETIME = 2 * Clock.SECOND;

    private final Loop loop;
    private final Listener listener;
    private final Links links;
    private final Timeouts timeouts;
    private final Set<Call> waiting = new LinkedHashSet<>();
    private final Set<Call> inFlight = new LinkedHashSet<>();
    /** The calls that wait after a failure. They leave room for the calls that can succeed. */
    private final Set<Call> postponed = new HashSet<>();
    /** Queued lock requests, which are repeated only on a new link. */
    private final Set<Call> parked = new LinkedHashSet<>();
    private long busySince;
    private boolean isTickDue;
    private boolean isClosed;
    private String hint = "";
    private long hintedAt;

    /** Creates a transport for sessions with the given span, in nanoseconds. */
    public Transport(Loop loop, Config config, long span, Listener listener) {
        this.loop = loop;
        this.listener = listener;
        timeouts = new Timeouts(span);
        links = new Links(loop, config, this);
    }

    /** Returns the dialer, which any thread may use. */
    public Dialer dialer() {
        return links.dialer;
    }

    /** Starts a call. */
    public void send(Call call) {
        call.state = Call.State.WAITING;
        waiting.add(call);
        if (call.isUrgent() && canSend()) {
            attempt(call, Clock.now());
        }
        pump();
    }

    /** Keeps a call that has a preliminary response, so that it is repeated on the next link. */
    public void park(Call call) {
        call.state = Call.State.PARKED;
        parked.add(call);
    }

    /** Stops repeating a call, and ignores its responses. */
    public void withdraw(Call call) {
        switch (call.state) {
            case WAITING -> waiting.remove(call);
            case IN_FLIGHT -> inFlight.remove(call);
            case POSTPONED -> postponed.remove(call);
            default -> parked.remove(call);
        }
        call.state = Call.State.DONE;
        tickSoon();
    }

    /** Sends a keepalive on every link. */
    public void sendKeepAlive(byte[] frame) {
        for (Link link : new Link[] {links.active(), links.standby()}) {
            if (link != null) {
                link.send(frame);
                link.expectProof(Clock.now());
            }
        }
        timeouts.onKeepAliveSent();
        tickSoon();
        pump();
    }

    /** Records the latency of a confirmed keepalive. */
    public void recordLatency(long latency) {
        timeouts.onKeepAliveConfirmed(latency);
    }

    /** Returns whether there is a link to a node. */
    public boolean isConnected() {
        return links.active() != null;
    }

    /** Returns whether there is a link whose node is not late with a confirmation. */
    public boolean isResponsive() {
        Link link = links.active();
        if (link == null || !link.hasProved || links.standby() != null) {
            return false;
        }
        return link.owesProofSince == 0 || Clock.now() - link.owesProofSince < timeouts.response;
    }

    /** Returns the likely cause of a timeout, or an empty string. */
    public String problem() {
        if (!isConnected()) {
            return links.dialer.problem();
        }
        return Clock.now() - hintedAt < HINT_LIFETIME ? Text.escape(hint) : "";
    }

    /** Closes the links and repeats all calls on a new one. */
    public void reconnect() {
        links.reset();
    }

    /** Closes no connection before {@link #close}, because its end would free the locks. */
    public void keepConnectionsOpen() {
        links.keepConnectionsOpen();
    }

    /** Returns the local IP:port of the active link, which must exist. */
    public String localAddress() {
        return links.active().localAddress();
    }

    /** Ends the threads that try to connect. The next call starts them again. */
    public void pause() {
        links.pause();
    }

    /** Closes the links for good. */
    public void close() {
        isClosed = true;
        links.close();
    }

    long patience() {
        return timeouts.response;
    }

    void keepAlive() {
        listener.keepAlive();
    }

    void onClusterReplaced() {
        listener.onClusterReplaced();
    }

    void onRejected(Supplier<RejectedException> rejection) {
        if (!isConnected()) {
            listener.onRejected(rejection);
            pump();
        }
    }

    /** Repeats everything on the new active link, or starts to connect if there is none. */
    void onSwitch() {
        List<Call> calls = new ArrayList<>(inFlight);
        calls.addAll(parked);
        calls.addAll(waiting);
        inFlight.clear();
        parked.clear();
        waiting.clear();
        calls.sort(Comparator.comparing(call -> !call.isUrgent()));
        for (Call call : calls) {
            call.state = Call.State.WAITING;
            waiting.add(call);
        }
        if (isConnected() && !links.active().hasProved) {
            timeouts.reset();
        }
        if (links.standby() != null) {
            timeouts.onFailover();
        }
        if (isConnected()) {
            listener.keepAlive();
        }
        pump();
    }

    /** Sends the waiting calls for which there is room. */
    void pump() {
        if (isClosed || !needsLink()) {
            links.stopSearch();
            return;
        }
        links.connect();
        while (canSend() && !waiting.isEmpty() && inFlight.size() < MAX_IN_FLIGHT) {
            attempt(waiting.iterator().next(), Clock.now());
        }
    }

    void receive(Link link, Message message) {
        listener.onMessage(message);
        if (message instanceof Message.KeepAliveResponse response && (response.renewed() || response.ended())) {
            confirm(link);
        } else if (message instanceof Message.Response response) {
            receiveResponse(link, response);
        } else if (message instanceof Message.DiskStalled stalled) {
            hint(stalled.text());
        } else if (message instanceof Message.NoQuorum) {
            hint("the node has no quorum");
            probe(link);
        }
    }

    private boolean needsLink() {
        return listener.hasSession() || !waiting.isEmpty() || !inFlight.isEmpty() || !postponed.isEmpty();
    }

    private boolean canSend() {
        return isConnected() && (listener.hasSession() || !links.isAboutToMove());
    }

    private void attempt(Call call, long now) {
        Link link = links.active();
        if (inFlight.isEmpty()) {
            busySince = now;
        }
        waiting.remove(call);
        inFlight.add(call);
        call.state = Call.State.IN_FLIGHT;
        link.attempt(call, now);
        if (!listener.hasSession()) {
            link.expectProof(now);
        }
        tickSoon();
    }

    private void receiveResponse(Link link, Message.Response response) {
        Link.Sent sent = link.takeAttempt(response.id());
        // A request that the standby link reports as queued could miss its grant on the active one.
        boolean isIgnored = link != links.active() && listener.hasSession();
        if (sent == null || isIgnored) {
            return;
        }
        Call call = sent.call();
        Message.Failure failure = response instanceof Message.Failure f ? f : null;
        if (failure != null && failure.noEffect()) {
            call.liveAttempts--;
        }
        if (call.state == Call.State.DONE) {
            if (!call.mayTakeEffect()) {
                call.onNoEffect();
            }
            return;
        }
        if (failure != null && (!failure.noEffect() || Codes.isRetryable(failure.code()))) {
            retryLater(link, call, failure);
            return;
        }
        withdraw(call);
        if (!listener.hasSession()) {
            confirm(link);
        }
        if (failure == null) {
            call.onResponse(response, sent.at());
        } else {
            call.onFailure(failure);
        }
        pump();
    }

    private void retryLater(Link link, Call call, Message.Failure failure) {
        hint(failure.text());
        if (failure.code() >= Codes.NO_LEADER) {
            probe(link);
        }
        if (inFlight.remove(call)) {
            call.state = Call.State.POSTPONED;
            postponed.add(call);
            loop.after(Math.max(failure.retryAfter(), Backoff.delay(call.failures++)), () -> {
                if (postponed.remove(call)) {
                    call.state = Call.State.NEW;
                    call.resume(this);
                }
            });
            call.onPostponed(failure);
            pump();
        }
    }

    private void confirm(Link link) {
        if (link != links.active() && link != links.standby()) {
            return;
        }
        timeouts.onConfirmed();
        if (links.confirm(link)) {
            timeouts.onFalseAlarm();
        }
    }

    private void hint(String text) {
        hint = text;
        hintedAt = Clock.now();
    }

    private void probe(Link link) {
        if (link.owesProofSince == 0) {
            listener.keepAlive();
        }
    }

    private void tickSoon() {
        if (!isTickDue) {
            isTickDue = true;
            loop.after(TICK, this::tick);
        }
    }

    /** Tests the active link. */
    private void tick() {
        isTickDue = false;
        pump();
        Link link = links.active();
        if (link == null) {
            return;
        }
        if (!needsLink()) {
            link.owesProofSince = 0;
            return;
        }
        long now = Clock.now();
        if (!inFlight.isEmpty() && !listener.hasSession()) {
            link.expectProof(now); // a response to one call proves nothing about the remaining ones
        }
        if (!inFlight.isEmpty() && now - Math.max(link.lastReceivedAt, busySince) >= timeouts.probe()) {
            probe(link);
        }
        if (link.owesProofSince != 0 && isOverdue(link, now)) {
            links.replace();
        }
        if (!inFlight.isEmpty() || link.owesProofSince != 0) {
            tickSoon();
        }
    }

    private boolean isOverdue(Link link, long now) {
        long owedFor = now - link.owesProofSince;
        if (!listener.hasSession()) {
            return owedFor >= timeouts.sessionless();
        }
        // A follower is also silent while the leader has failed, and a failover would not help.
        boolean isLeader = link.hasProved && link.welcome.node() == links.cluster.leader();
        boolean isSilent = Math.min(owedFor, now - link.lastReceivedAt) >= 2 * timeouts.probe();
        return owedFor >= timeouts.confirmation() || (isLeader && isSilent && !inFlight.isEmpty());
    }

    /** The user of a transport. */
    public interface Listener {
        /** Returns whether there is an open session, whose keepalives can test a link. */
        boolean hasSession();

        /** Sends a keepalive now, if there is an open session. */
        void keepAlive();

        /** Observes each message before the transport handles it. */
        void onMessage(Message message);

        /** Reports that the nodes reject the client. */
        void onRejected(Supplier<RejectedException> rejection);

        /** Reports that the client's cluster is gone, and that it connects to another. */
        void onClusterReplaced();
    }
}
