package io.github.lockd.conformance;

import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import io.github.lockd.Break;
import io.github.lockd.ClientClosedException;
import io.github.lockd.DeadlineExceededException;
import io.github.lockd.EndReason;
import io.github.lockd.ErrorCode;
import io.github.lockd.ErrorKind;
import io.github.lockd.Hold;
import io.github.lockd.Leader;
import io.github.lockd.LockLostException;
import io.github.lockd.MissedException;
import io.github.lockd.NotAcquiredException;
import io.github.lockd.Origin;
import io.github.lockd.RejectedException;
import io.github.lockd.SkippedException;
import io.github.lockd.TimeLimitException;
import io.github.lockd.UnavailableException;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Optional;
import java.util.function.Consumer;

/** A request, response or event of the driver protocol. */
final class Line {
    private final JsonObject json;

    private Line(JsonObject json) {
        this.json = json;
    }

    static Line parse(String text) {
        return new Line(JsonParser.parseString(text).getAsJsonObject());
    }

    boolean has(String key) {
        return json.has(key);
    }

    String text(String key) {
        return has(key) ? json.get(key).getAsString() : "";
    }

    void ifText(String key, Consumer<String> action) {
        if (has(key)) {
            action.accept(text(key));
        }
    }

    List<String> texts(String key) {
        List<String> texts = new ArrayList<>();
        json.getAsJsonArray(key).forEach(element -> texts.add(element.getAsString()));
        return texts;
    }

    long number(String key) {
        return has(key) ? json.get(key).getAsLong() : 0;
    }

    Duration millis(String key) {
        return Duration.ofMillis(number(key));
    }

    Line response() {
        return new Line(new JsonObject()).put("id", number("id"));
    }

    Line event(String type) {
        return response().put("event", type);
    }

    Line put(String key, String value) {
        json.addProperty(key, value);
        return this;
    }

    Line put(String key, long value) {
        json.addProperty(key, value);
        return this;
    }

    Line put(String key, boolean value) {
        json.addProperty(key, value);
        return this;
    }

    Line put(String key, Enum<?> value) {
        String name = value.name().toLowerCase(Locale.ROOT).replace('_', '-');
        return put(key, value == EndReason.HANDED_OVER ? "handed on" : name);
    }

    Line putHold(Hold hold) {
        return put("token", hold.token()).put("item", hold.item()).put("pool_count", hold.poolCount());
    }

    Line putOrigin(Origin origin) {
        return put("identity", origin.identity()).put("program", origin.program()).put("account", origin.account())
                .put("trace_id", origin.traceId());
    }

    Line putBreak(Optional<Break> info) {
        info.ifPresent(b -> put("by", b.operator()).put("by_account", b.account()).put("reason", b.reason()));
        return this;
    }

    Line putLeader(Optional<Leader> leader) {
        leader.ifPresent(l -> put("token", l.token()).put("value", l.value().text()).putOrigin(l.origin()));
        return this;
    }

    Line putError(RuntimeException error, boolean isLease) {
        put("message", String.valueOf(error.getMessage())).put("error", "other");
        ErrorKind.of(error).ifPresent(kind -> put("kind", kind));
        if (error instanceof LockLostException lost) {
            String cause = lost.reason() == LockLostException.Reason.BROKEN ? "broken" : "lost";
            cause = lost instanceof TimeLimitException ? "time-limit" : cause;
            put("error", isLease ? "not-held" : cause).putBreak(lost.breakInfo());
        } else if (error instanceof SkippedException) {
            put("error", "skipped");
        } else if (error instanceof MissedException missed) {
            put("error", "missed").put("identity", missed.holder().orElse(""));
        } else if (error instanceof NotAcquiredException refused) {
            put("error", "not-acquired").put("identity", refused.holder().orElse(""));
        } else if (error instanceof RejectedException rejected && rejected.code() == ErrorCode.BEING_BROKEN) {
            put("error", "broken");
        } else if (error instanceof RejectedException rejected) {
            put("error", rejected.code());
        } else if (error instanceof UnavailableException) {
            put("error", "unavailable");
        } else if (error instanceof DeadlineExceededException) {
            put("error", "deadline");
        } else if (error instanceof ClientClosedException) {
            put("error", "closed");
        } else if (error instanceof IllegalArgumentException) {
            put("error", "invalid");
        }
        return this;
    }

    void write() {
        System.out.writeBytes((json + "\n").getBytes(StandardCharsets.UTF_8));
        System.out.flush();
    }
}
