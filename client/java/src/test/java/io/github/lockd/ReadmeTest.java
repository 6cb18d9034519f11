package io.github.lockd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.tools.ToolProvider;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class ReadmeTest {
    @Test
    void examplesCompile(@TempDir Path dir) throws IOException {
        StringBuilder source = new StringBuilder("import io.github.lockd.*; import java.time.*; import java.util.*;");
        source.append("class Readme {\nLockdClient client;\n");
        Matcher block = Pattern.compile("(?s)<!-- test: \\S+ -->\n```java\n(.*?)```")
                .matcher(Files.readString(Path.of("README.md")));
        assertTrue(block.find());
        Path program = Files.writeString(dir.resolve("Main.java"), block.group(1));
        int count = 0;
        while (block.find()) {
            source.append("void example" + count++ + "() throws InterruptedException {\n" + block.group(1) + "}\n");
        }
        assertTrue(count > 0);
        Path file = Files.writeString(dir.resolve("Readme.java"), source + "}");
        String[] arguments = {"-proc:none", program.toString(), file.toString()};
        assertEquals(0, ToolProvider.getSystemJavaCompiler().run(null, null, null, arguments));
    }
}
