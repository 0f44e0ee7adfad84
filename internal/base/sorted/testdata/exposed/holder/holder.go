package holder

import "github.com/google/btree"

type Holder struct{ tree *btree.BTreeG[int] }
