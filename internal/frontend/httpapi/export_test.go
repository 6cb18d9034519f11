package httpapi

// Routes returns the method and path of each route.
func Routes() (all []string) {
	for _, r := range routes {
		all = append(all, r.method+" "+r.path)
	}
	return all
}

// Find returns the path of the route of a request, as it is described.
func Find(method, escaped string) string {
	if r, _, _ := find(method, escaped); r != nil {
		return r.path
	}
	return ""
}
