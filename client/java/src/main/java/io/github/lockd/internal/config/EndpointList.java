package io.github.lockd.internal.config;

import io.github.lockd.internal.util.InvalidArgumentException;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.StringTokenizer;

/**
 * The configured endpoints.
 *
 * @param endpoints the endpoints in their original order, without duplicates
 * @param requiresTls whether the scheme of any endpoint selects TLS, which applies to all nodes
 */
public record EndpointList(List<Endpoint> endpoints, boolean requiresTls) {
    private static final String VARIABLE = "LOCKD_ENDPOINTS";

    /** Returns the endpoints in {@code LOCKD_ENDPOINTS}, or else the local node. */
    public static EndpointList from(Environment environment) {
        String text = environment.get(VARIABLE);
        if (text == null) {
            return new EndpointList(List.of(new Endpoint("127.0.0.1", Endpoint.DEFAULT_PORT)), false);
        }
        return parse(VARIABLE, text);
    }

    /**
     * Parses endpoints that are separated by commas or white space.
     *
     * @param setting the name of the text's source, for error messages
     * @throws IllegalArgumentException if an endpoint is invalid, or if there is none
     */
    public static EndpointList parse(String setting, String text) {
        Set<Endpoint> endpoints = new LinkedHashSet<>();
        boolean requiresTls = false;
        try {
            Endpoint.rejectSecrets(text); // A password can contain a separator, so check before splitting.
            StringTokenizer entries = new StringTokenizer(text, ", \t\r\n");
            while (entries.hasMoreTokens()) {
                String entry = Environment.unquote(entries.nextToken());
                endpoints.add(Endpoint.parse(entry));
                requiresTls |= Endpoint.hasTlsScheme(entry);
            }
        } catch (IllegalArgumentException e) {
            throw new InvalidArgumentException(setting + ": " + e.getMessage(), e);
        }
        if (endpoints.isEmpty()) {
            throw new InvalidArgumentException(setting + " must contain the address of at least one node");
        }
        return new EndpointList(List.copyOf(endpoints), requiresTls);
    }
}
