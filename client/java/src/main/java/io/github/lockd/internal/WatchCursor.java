package io.github.lockd.internal;

import io.github.lockd.EndReason;
import io.github.lockd.LockEvent;
import io.github.lockd.LockMode;
import io.github.lockd.Origin;
import io.github.lockd.Value;
import io.github.lockd.Watch;
import io.github.lockd.internal.util.Ids;
import io.github.lockd.internal.wire.Message;
import io.github.lockd.internal.wire.Request;
import io.github.lockd.internal.wire.Revision;
import java.util.Optional;
import java.util.UUID;

/** Tracks the position of a watch, so that it resumes on any node without a gap or a duplicate. */
final class WatchCursor {
    private final Watch watch;
    private final boolean needsWaiters;
    private Revision revision;
    /** Whether the current state has been requested or announced, and is not complete. */
    private boolean needsState;

    WatchCursor(Watch watch, boolean needsWaiters) {
        this.watch = watch;
        this.needsWaiters = needsWaiters;
        revision = watch.revision().map(Revision::parse).orElse(new Revision(Ids.NONE, 0, 0));
        needsState = watch.hasCurrentState();
    }

    Request request() {
        return Request.watch(watch.name(), watch.isPrefix(), needsState, revision, needsWaiters);
    }

    /** Advances past a message from a node of the given incarnation, and returns its event. */
    Optional<LockEvent> advance(Message message, UUID incarnation) {
        if (message instanceof Message.Reply reply && revision.index() == 0 && !needsState) {
            revision = new Revision(incarnation, reply.index(), Revision.END);
        } else if (message instanceof Message.Resync resync) {
            // No cluster has this incarnation, so a watch that resumes from it starts over.
            revision = new Revision(Ids.NONE, Math.max(resync.index(), 1), Revision.END);
            needsState = true;
            return marker(LockEvent.Kind.RESYNC);
        } else if (message instanceof Message.Changed changed && changed.isProgress()) {
            if (needsState || changed.index() >= revision.index()) { // the node may lag
                revision = new Revision(incarnation, changed.index(), Revision.END);
            }
            boolean completesState = needsState;
            needsState = false;
            return completesState ? marker(LockEvent.Kind.CURRENT) : Optional.empty();
        } else if (message instanceof Message.Changed changed) {
            if (!needsState) {
                revision = new Revision(incarnation, changed.index(), changed.position());
            }
            return changed.event().map(event -> event.apply(revision.toString()));
        }
        return Optional.empty();
    }

    private Optional<LockEvent> marker(LockEvent.Kind kind) {
        return Optional.of(new LockEvent(kind, revision.toString(), "", LockMode.UNKNOWN, 0, Value.EMPTY,
                new Origin("", "", 0, "", "", ""), EndReason.UNKNOWN, Optional.empty(), 0, 0));
    }
}
