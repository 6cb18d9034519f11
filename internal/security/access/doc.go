// Package access implements access rules (ACLs), which grant permissions and quotas to identities.
//
//	rules, err := access.Parse(text)
//	identity, err := rules.Identify(auth)
//	grant, ok := identity.Allows(access.Hold, "billing/invoices")
//
// A client authenticates with a credential, or with a name in a verified certificate. The rules
// file stores only the hashes of credentials. A client with neither is [Anonymous]. Anything that
// no rule allows is denied.
//
// Rules and identities are immutable and safe for concurrent use. [File.Reload] replaces the rules
// at run time.
package access
