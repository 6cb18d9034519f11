package httpapi

import (
	_ "embed"
	"encoding/json"
)

//go:embed openapi.json
var openAPIDocument []byte

// getOpenAPI serves the OpenAPI document.
func (a *API) getOpenAPI(req *request) (*response, error) {
	if err := req.query().err; err != nil {
		return nil, err
	}
	return jsonResponse(json.RawMessage(openAPIDocument))
}
