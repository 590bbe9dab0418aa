//go:build !unix

package bulk

func (*spool) mapToMemory(size int) (b []byte, unmap func(), err error) {
	return make([]byte, size), func() {}, nil
}
