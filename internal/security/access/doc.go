// Package access decides who may do what with which locks, by the rules of a file.
//
//	rules, err := access.Parse(text)
//	who, err := rules.Identify(proof)
//	grant, ok := who.May(access.Hold, "billing/invoices")
//
// An identity is found by a credential, of which the file holds only the hash, or by a name of a certificate that was checked before. Who shows
// neither is anonymous. What no rule allows is forbidden.
//
// Rules and identities do not change, and are safe for concurrent use. A [File] reads them again when it is told to.
package access
