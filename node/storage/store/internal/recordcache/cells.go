package recordcache

import "math/bits"

// The collector marks every heap object in each cycle, at the price of a cache miss. So the record cache copies a
// small record and its key into a cell of a larger page. Readers get a copy, which lets cells move.

const (
	// Below minEntriesToPack in a shard, marking costs less than the copies and the partly filled pages.
	minEntriesToPack = 512
	maxCellBytes     = 4 << 10
	// A page has at least minPageCells cells and about minPageBytes.
	minPageCells = 8
	minPageBytes = 8 << 10
)

// cellBytes rounds n up to the size of a cell, by less than an eighth or 16 bytes.
func cellBytes(n int) int {
	step := max(16, 1<<bits.Len(uint(n))/16)
	return (n + step - 1) / step * step
}

// cellArray has the cells of one size, without holes.
type cellArray struct {
	size  int
	pages [][]byte
	// owners has the slot of each cell.
	owners []int32
}

func (a *cellArray) perPage() int { return max(minPageCells, minPageBytes/a.size) }

func (a *cellArray) at(cell int32) []byte {
	n := a.perPage()
	return a.pages[int(cell)/n][int(cell)%n*a.size:][:a.size]
}

// add appends a cell. The caller must set its owner.
func (a *cellArray) add() (cell int32) {
	if len(a.owners) == len(a.pages)*a.perPage() {
		a.pages = append(a.pages, make([]byte, a.perPage()*a.size))
	}
	a.owners = append(a.owners, 0)
	return int32(len(a.owners) - 1)
}

// remove moves the last cell into the given one, and returns the slot that owns it.
func (a *cellArray) remove(cell int32) (moved int32) {
	last := int32(len(a.owners) - 1)
	moved = a.owners[last]
	copy(a.at(cell), a.at(last))
	a.owners[cell] = moved
	a.owners = a.owners[:last]
	// An empty page stays for a few more removals, because an insertion usually follows.
	lastPage := len(a.pages) - 1
	spareCells := lastPage*a.perPage() - len(a.owners)
	if spareCells >= minPageCells/2 || len(a.owners) == 0 {
		a.pages[lastPage] = nil
		a.pages = a.pages[:lastPage]
	}
	return moved
}

// shouldPack reports whether a new entry goes into a cell. A decoded record cannot, because it points into its bytes.
func (s *cacheShard) shouldPack(key []byte, c Entry) bool {
	return len(s.index) >= minEntriesToPack && c.Decoded == nil && len(key)+len(c.Raw) <= maxCellBytes
}

// insertPacked makes room for a slot, and inserts it with a copy of its key and record in a cell.
func (s *cacheShard) insertPacked(slot cacheSlot, key []byte) {
	raw := slot.Raw
	slot.Raw = nil
	slot.keyBytes = uint16(len(key))
	slot.packedBytes = uint16(len(key) + len(raw))
	s.evictDownTo(s.limit - slot.size()) // first, because it moves cells

	slot.cell = s.cellsOf(&slot).add()
	cellKey, cellRaw := s.unpack(&slot)
	copy(cellKey, key)
	copy(cellRaw, raw)
	s.insert(slot)
}

// cellsOf returns the array for a slot that is packed.
func (s *cacheShard) cellsOf(slot *cacheSlot) *cellArray {
	size := cellBytes(int(slot.packedBytes))
	a := s.cells[size]
	if a == nil {
		if s.cells == nil {
			s.cells = make(map[int]*cellArray)
		}
		a = &cellArray{size: size}
		s.cells[size] = a
	}
	return a
}

// unpack returns the contents of a packed slot. They are valid until the shard changes.
func (s *cacheShard) unpack(slot *cacheSlot) (key, raw []byte) {
	cell := s.cellsOf(slot).at(slot.cell)
	return cell[:slot.keyBytes], cell[slot.keyBytes:slot.packedBytes]
}
