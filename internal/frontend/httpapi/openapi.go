package httpapi

import (
	_ "embed"
	"encoding/json"
)

//go:embed openapi.json
var description []byte

// describe tells programs what the API has.
func (a *API) describe(*request) (*answer, error) { return shown(json.RawMessage(description)) }
