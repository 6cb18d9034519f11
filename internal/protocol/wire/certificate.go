package wire

// CheckCertificate asks what the access rules allow a client certificate. A gateway sends it for
// the certificate of a caller. The request does not change the identity of the connection.
type CheckCertificate struct {
	ID    uint64       // request ID
	Trace TraceContext // trace context of the caller
	Chain [][]byte     `wire:"16,32768"` // the certificate, followed by its issuers, in DER
}

// Type returns [TypeCheckCertificate].
func (*CheckCertificate) Type() Type { return TypeCheckCertificate }

// CertificateReply is the response to CheckCertificate.
type CertificateReply struct {
	ID uint64 // request ID
	// Restricted is true if the node has access rules and trusts the certificate's CA for clients.
	// Otherwise the remaining fields are empty.
	Restricted bool
	Anonymous  bool     // the rules do not list the certificate
	See        []string `wire:"10000,1024"` // prefixes that the certificate and the sender may both see
	Hold       []string `wire:"10000,1024"` // parts of those prefixes that the certificate may hold
}

// Type returns [TypeCertificateReply].
func (*CertificateReply) Type() Type { return TypeCertificateReply }
