import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.github.lockd.LockLostException;
import io.github.lockd.testing.LockdExtension;
import io.github.lockd.testing.LockdNode;
import java.util.ArrayDeque;
import java.util.Collections;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

@ExtendWith(LockdExtension.class)
class JobTest {
    @Test
    void stopsWhenItsLockIsLost(LockdNode node) {
        var orders = new ArrayDeque<>(Collections.nCopies(100, 1));
        CompletableFuture.runAsync(() -> node.lose("orders")); // waits until the job holds the lock
        assertThrows(LockLostException.class, () -> Job.settle(orders));
        assertFalse(orders.isEmpty(), "the job settled all orders without its lock");
    }
}
