package server

import "github.com/lockd/lockd/internal/frontend/server/admission"

// Admission is an alias for [admission.Controller].
type Admission[C comparable] = admission.Controller[C]

// NewAdmission calls [admission.NewController].
func NewAdmission[C comparable](maxClients int) *Admission[C] {
	return admission.NewController[C](maxClients)
}

// ClientsWithin calls [admission.MaxClients].
func ClientsWithin(files int) int { return admission.MaxClients(files) }
