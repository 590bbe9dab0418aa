package wire

// ModuleGet asks for a resolver module, a configuration, or a manifest of both, by its hash.
type ModuleGet struct{ SHA256 [32]byte }

func (m *ModuleGet) code(c *codec) { c.fixed(m.SHA256[:]) }

// ModuleReply answers ModuleGet.
type ModuleReply struct {
	Found  bool
	Module []byte
}

func (m *ModuleReply) code(c *codec) {
	c.flags(&m.Found)
	c.blob(&m.Module)
}

// ModulePut sends a resolver module and its configuration. The node
// replies after compiling the module, or with the compile error. It is idempotent.
type ModulePut struct{ Module, Config []byte }

func (m *ModulePut) code(c *codec) {
	c.blob(&m.Module)
	c.blob(&m.Config)
}

// Act is an action on a keyspace's resolver. Values must never be reused.
type Act uint8

// Values of [Act]. Done refers to the field of ResolverActReply.
const (
	// ActRelease lifts the quarantine of the active version. Done reports whether it was quarantined.
	ActRelease Act = iota + 1
	// ActShadow runs a candidate alongside the active version. Done is always true.
	ActShadow
	// ActShadowStop stops the shadow run. Done reports whether there was one.
	ActShadowStop
	// ActShadowReport requests the JSON report of the shadow run. Done reports whether there is one.
	ActShadowReport
)

// ResolverAct requests an action on a resolver version. It
// is idempotent.
type ResolverAct struct {
	Act      Act
	Keyspace string
	SHA256   [32]byte
}

func (m *ResolverAct) code(c *codec) {
	c.u8((*uint8)(&m.Act))
	c.string(&m.Keyspace)
	c.fixed(m.SHA256[:])
}

// ResolverActReply answers ResolverAct.
type ResolverActReply struct {
	Done   bool
	Report []byte
}

func (m *ResolverActReply) code(c *codec) {
	c.flags(&m.Done)
	c.blob(&m.Report)
}

// Kind implements Message.
func (*ModuleGet) Kind() Kind        { return KindModuleGet }
func (*ModuleReply) Kind() Kind      { return KindModuleReply }
func (*ModulePut) Kind() Kind        { return KindModulePut }
func (*ResolverAct) Kind() Kind      { return KindResolverAct }
func (*ResolverActReply) Kind() Kind { return KindResolverActReply }

// AppendTo implements Message.
func (m *ModuleGet) AppendTo(dst []byte) []byte        { return encode(dst, m) }
func (m *ModuleReply) AppendTo(dst []byte) []byte      { return encode(dst, m) }
func (m *ModulePut) AppendTo(dst []byte) []byte        { return encode(dst, m) }
func (m *ResolverAct) AppendTo(dst []byte) []byte      { return encode(dst, m) }
func (m *ResolverActReply) AppendTo(dst []byte) []byte { return encode(dst, m) }
