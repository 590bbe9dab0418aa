// json-union merges objects field by field, at every depth, and treats arrays that conflict as sets.
// Their merge is the union of the elements, sorted by canonical text; the elements themselves are
// not merged. Of any other two values it keeps the same as json-merge.
#define ROOT OBJECT
#define ROOT_ERROR "not an object"
#define RULE UNION
#include "../lib/rules.h"
