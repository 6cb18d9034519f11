package io.github.lockd.internal.config;

import io.github.lockd.internal.util.InvalidArgumentException;
import io.github.lockd.internal.util.Text;
import java.io.File;
import java.io.IOException;
import java.nio.file.FileSystems;
import java.nio.file.Path;

/** A file together with the setting or variable that names it. */
final class SettingFile {
    private final String setting;
    private final File file;
    private final boolean isRegular;
    private byte[] pipeContent;

    private SettingFile(String setting, File file) {
        if (file.getPath().contains("-----BEGIN")) {
            throw new InvalidArgumentException(setting + " must be the path of a file, not its content");
        }
        this.setting = setting;
        // Symbolic links stay unresolved, because Kubernetes updates a secret by replacing one.
        this.file = file.getAbsoluteFile();
        this.isRegular = file.isFile();
    }

    /** Returns the file of a setting, or else that of a variable, or null if neither is set. */
    static SettingFile find(String setting, Path path, String variable, Environment environment) {
        if (path == null) {
            String value = environment.get(variable);
            return value == null ? null : new SettingFile(variable, new File(value));
        }
        if (path.getFileSystem() != FileSystems.getDefault()) {
            throw new InvalidArgumentException(setting + " must be a path in the default file system");
        }
        return new SettingFile(setting, path.toFile());
    }

    /** Returns false for a pipe or a device, which is read only once. */
    boolean isReloadable() {
        return isRegular;
    }

    boolean hasSamePath(SettingFile other) {
        return file.equals(other.file);
    }

    String path() {
        return file.getPath();
    }

    /**
     * Returns the current content. It can block.
     *
     * @throws IllegalArgumentException if the file is unreadable or empty
     */
    byte[] read() {
        if (pipeContent != null) {
            return pipeContent;
        }
        byte[] content;
        try {
            content = TextFiles.read(file);
        } catch (IOException e) {
            throw invalid(reason(e), e);
        }
        if (content.length == 0) {
            throw invalid("the file is empty");
        }
        if (!isRegular) {
            pipeContent = content;
        }
        return content;
    }

    IllegalArgumentException invalid(String problem) {
        return invalid(problem, null);
    }

    IllegalArgumentException invalid(String problem, Exception cause) {
        return new InvalidArgumentException(this + ": " + problem, cause);
    }

    @Override
    public String toString() {
        return setting + " " + Text.quote(path());
    }

    /** Removes the path from a message of the form "path (reason)". */
    private String reason(IOException e) {
        String message = String.valueOf(e.getMessage());
        String prefix = path() + " (";
        return message.startsWith(prefix) ? message.substring(prefix.length(), message.length() - 1) : message;
    }
}
