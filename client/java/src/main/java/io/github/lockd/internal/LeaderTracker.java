package io.github.lockd.internal;

import io.github.lockd.Leader;
import io.github.lockd.LockEvent;
import io.github.lockd.LockMode;
import io.github.lockd.RejectedException;
import io.github.lockd.UnavailableException;
import java.util.Optional;

/** Turns the events of an election's lock into changes of its leader. */
final class LeaderTracker implements Watcher.Converter<Optional<Leader>> {
    private final Lookup lookup;
    private Optional<Leader> leader = Optional.empty();
    private Optional<Optional<Leader>> reported = Optional.empty();
    private boolean isSyncing = true;

    LeaderTracker(Lookup lookup) {
        this.lookup = lookup;
    }

    @Override
    public boolean needsWaiters() {
        return false;
    }

    @Override
    public Optional<Optional<Leader>> convert(LockEvent event) throws InterruptedException {
        switch (event.kind()) {
            case RESYNC -> {
                leader = Optional.empty();
                isSyncing = true;
            }
            case CURRENT -> {
                leader = leader.isPresent() && !isActive(leader.get()) ? Optional.empty() : leader;
                isSyncing = false;
            }
            case GRANTED, VALUE -> {
                if (event.mode() == LockMode.EXCLUSIVE) {
                    leader = Optional.of(new Leader(event.token(), event.value(), event.origin()));
                }
            }
            case ENDED -> {
                leader = leader.filter(current -> current.token() != event.token());
            }
            default -> {}
        }
        if (isSyncing || reported.equals(Optional.of(leader))) {
            return Optional.empty();
        }
        reported = Optional.of(leader);
        return reported;
    }

    /**
     * Returns false for a hold that only its minimum hold time retains, which events do not show.
     */
    private boolean isActive(Leader holder) throws InterruptedException {
        try {
            return lookup.leader().filter(current -> current.token() == holder.token()).isPresent();
        } catch (UnavailableException | RejectedException e) {
            return true;
        }
    }

    /** Reads the current leader. */
    interface Lookup {
        Optional<Leader> leader() throws InterruptedException;
    }
}
