package api

import (
	"net/http"
	"testing"
)

func TestRetryAgeMustBeWholeSeconds(t *testing.T) {
	h := start(t)
	for _, age := range []string{"0", "007", "99999999999999999999999"} {
		h.do(t, "PUT", "/v1/kv/ks/k", "v", headerRetryAge+": "+age).want(t, http.StatusNoContent)
	}
	for _, age := range []string{"", "-1", "1.5", "3s", "1, 2"} {
		h.do(t, "PUT", "/v1/kv/ks/k", "v", headerRetryAge+": "+age).problem(t, http.StatusBadRequest, "bad_request")
		h.do(t, "POST", "/v1/kv/ks", `{"op":"delete","key":"k"}`, headerRetryAge+": "+age).problem(t, http.StatusBadRequest, "bad_request")
	}
}
