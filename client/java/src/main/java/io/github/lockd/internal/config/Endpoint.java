package io.github.lockd.internal.config;

import io.github.lockd.internal.util.InvalidArgumentException;
import io.github.lockd.internal.util.Text;
import java.net.InetAddress;
import java.net.UnknownHostException;
import java.util.Locale;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * The client address of a node.
 *
 * @param host a host name or an IP address, without brackets
 * @param port the TCP port
 */
public record Endpoint(String host, int port) {
    static final int DEFAULT_PORT = 7400;

    private static final int MAX_PORT = 65535;
    /** The lowest number that counts as a port at the end of a valid IPv6 address. */
    private static final int MIN_LIKELY_PORT = 1000;
    private static final Set<String> PLAIN_SCHEMES = Set.of("", "lockd", "tcp", "http");
    private static final Set<String> TLS_SCHEMES = Set.of("tls", "https");
    private static final Pattern HOST_AND_PORT = Pattern.compile(
            "(?:\\[(?<bracketed>[\\w:.%-]+)]|(?<name>[\\p{L}\\p{M}\\p{N}_.-]+))(?::(?<port>\\d{1,5}))?");
    private static final Pattern BARE_IPV6_AND_PORT = Pattern.compile(
            "(?:\\w+://)?(?<host>\\p{XDigit}*:[\\w:.%-]+):(?<port>\\d{1,5})/*");
    private static final Pattern IPV4 = Pattern.compile("(?:(?:25[0-5]|2[0-4]\\d|1\\d\\d|[1-9]?\\d)(?:\\.(?!$)|$)){4}");

    /**
     * Parses {@code [scheme://]host[:port]}. An IPv6 address needs brackets if a port follows.
     *
     * @throws IllegalArgumentException if the text is not an endpoint
     */
    public static Endpoint parse(String text) {
        rejectSecrets(text);
        String address = text.strip();
        String scheme = scheme(address);
        if (!PLAIN_SCHEMES.contains(scheme) && !TLS_SCHEMES.contains(scheme)) {
            throw invalid(text, "use host:port, or tls://host:port for TLS");
        }
        int start = scheme.isEmpty() ? 0 : scheme.length() + "://".length();
        int end = address.length();
        while (end > start && address.charAt(end - 1) == '/') {
            end--;
        }
        address = address.substring(start, end);

        boolean isBareIpv6 = !address.startsWith("[") && address.indexOf(':') != address.lastIndexOf(':');
        Matcher parts = HOST_AND_PORT.matcher(isBareIpv6 ? "[" + address + "]" : address);
        if (!parts.matches()) {
            throw invalid(text, "use host:port, such as 127.0.0.1:7400 or [::1]:7400");
        }
        String host = parts.group("name") != null ? parts.group("name") : parts.group("bracketed");
        String hint = bracketHint(text);
        if (!hint.isEmpty()) {
            throw invalid(text, hint);
        }
        if (host.indexOf(':') >= 0 && !isIpv6(host)) {
            throw invalid(text, "use host:port, such as 127.0.0.1:7400 or [::1]:7400");
        }
        if (isNumber(address)) {
            throw invalid(text, "add a host, as in 127.0.0.1:" + address);
        }
        int port = parts.group("port") == null ? DEFAULT_PORT : Integer.parseInt(parts.group("port"));
        if (port == 0 || port > MAX_PORT) {
            throw invalid(text, "use a port from 1 to " + MAX_PORT);
        }
        return new Endpoint(host, port);
    }

    /** Returns whether the host is an IP address, which needs no name lookup. */
    public boolean isLiteral() {
        return isIpAddress(host);
    }

    @Override
    public String toString() {
        return (host.indexOf(':') >= 0 ? "[" + host + "]" : host) + ":" + port;
    }

    static boolean isIpAddress(String host) {
        return host.indexOf(':') >= 0 ? isIpv6(host) : IPV4.matcher(host).matches();
    }

    /** Removes the zone from an IPv6 address such as {@code fe80::1%eth0}. */
    static String withoutZone(String host) {
        int percent = host.indexOf('%');
        return percent < 0 ? host : host.substring(0, percent);
    }

    /** Returns advice for an IPv6 address with a port but no brackets, or else "". */
    private static String bracketHint(String text) {
        Matcher parts = BARE_IPV6_AND_PORT.matcher(text.strip());
        if (!parts.matches() || !isIpv6(parts.group("host"))) {
            return "";
        }
        String host = parts.group("host");
        String port = parts.group("port");
        if (Integer.parseInt(port) < MIN_LIKELY_PORT && isIpv6(host + ":" + port)) {
            return "";
        }
        return "use brackets, as in [" + host + "]:" + port;
    }

    static boolean hasTlsScheme(String text) {
        return TLS_SCHEMES.contains(scheme(text));
    }

    /** Rejects the parts of a URL that can contain a password, without quoting the text. */
    static void rejectSecrets(String text) {
        if (text.indexOf('@') >= 0 || text.indexOf('?') >= 0) {
            throw new InvalidArgumentException(
                    "invalid endpoint (use host:port, without a user name, password or query)");
        }
    }

    private static String scheme(String text) {
        return text.substring(0, Math.max(text.indexOf("://"), 0)).toLowerCase(Locale.ROOT);
    }

    private static boolean isNumber(String text) {
        for (char c : text.toCharArray()) {
            if (!Character.isDigit(c)) {
                return false;
            }
        }
        return true;
    }

    private static boolean isIpv6(String host) {
        try {
            InetAddress.getByName("[" + withoutZone(host) + "]"); // The brackets rule out a lookup.
            return true;
        } catch (UnknownHostException e) {
            return false;
        }
    }

    private static IllegalArgumentException invalid(String text, String hint) {
        return new InvalidArgumentException("invalid endpoint " + Text.quote(text) + " (" + hint + ")");
    }
}
