package httpapi

import (
	_ "embed"
	"encoding/json"
)

//go:embed openapi.json
var openAPIDocument []byte

// getOpenAPI serves the OpenAPI document.
func (a *API) getOpenAPI(*request) (*response, error) {
	return jsonResponse(json.RawMessage(openAPIDocument))
}
