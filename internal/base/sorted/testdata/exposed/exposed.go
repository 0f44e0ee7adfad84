// Package exposed mentions a type that does not hide its B-tree.
package exposed

import "github.com/revkv/kv/internal/base/sorted/testdata/exposed/holder"

func Use(*holder.Holder) {}
