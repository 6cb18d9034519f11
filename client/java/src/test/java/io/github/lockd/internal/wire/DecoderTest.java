package io.github.lockd.internal.wire;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.List;
import java.util.Random;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import org.junit.jupiter.api.Test;

/** Tests the codec with the example frames of the message reference. */
class DecoderTest {
    private static List<byte[]> examples() throws IOException {
        List<byte[]> frames = new ArrayList<>();
        Matcher block = Pattern.compile("(?s)```\n(\\p{XDigit}{8} +length: .*?)```")
                .matcher(Files.readString(Path.of("../messages.md")));
        while (block.find()) {
            String hex = block.group(1).lines().map(line -> line.split(" ")[0]).collect(Collectors.joining());
            frames.add(HexFormat.of().parseHex(hex));
        }
        assertTrue(frames.size() > 30);
        return frames;
    }

    private static Message decode(byte[] frame) throws MalformedException {
        return Decoder.decode(ByteBuffer.wrap(frame, Integer.BYTES, frame.length - Integer.BYTES));
    }

    private static Object[] fields(byte[] frame) throws MalformedException {
        return (Object[]) Unpacker.unpack(ByteBuffer.wrap(frame, Integer.BYTES + 1, frame.length - Integer.BYTES - 1));
    }

    @Test
    void examplesRoundTrip() throws IOException {
        for (byte[] frame : examples()) {
            assertArrayEquals(frame, Packer.frame(frame[Integer.BYTES], fields(frame)));
            assertNotNull(decode(frame));
        }
    }

    @Test
    void corruptFramesAreRejectedOrDecoded() throws IOException {
        Random random = new Random(1);
        int rejected = 0;
        for (byte[] example : examples()) {
            for (int i = 0; i < 300; i++) {
                byte[] frame = example.clone();
                frame[Integer.BYTES + random.nextInt(frame.length - Integer.BYTES)] = (byte) random.nextInt();
                try {
                    decode(frame);
                } catch (MalformedException e) {
                    rejected++; // any other exception fails the test
                }
            }
        }
        assertTrue(rejected > 0);
    }

    @Test
    void laterFieldsOfAnyTypeAreIgnored() throws MalformedException {
        // A Resync, followed by a map, a float, an extension and a negative number.
        String body = "4496" + "0107" + "81a16101" + "cb0000000000000000" + "d40100" + "ff";
        assertEquals(new Message.Resync(7), decode(HexFormat.of().parseHex("00000000" + body)));
    }

    @Test
    void limitsApplyBeforeAllocation() {
        for (String body : List.of("ddffffffff", "c6ffffffff", "91".repeat(9) + "00", "920107" + "00", "9101")) {
            assertThrows(MalformedException.class, () -> decode(HexFormat.of().parseHex("0000000044" + body)), body);
        }
    }
}
