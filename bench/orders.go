package bench

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"
)

// An order is a typical JSON document. Its field names and words repeat, and its identifiers and
// numbers are random.
type order struct {
	ID       string            `json:"id"`
	Created  time.Time         `json:"created_at"`
	Status   string            `json:"status"`
	Customer string            `json:"customer_id"`
	Email    string            `json:"email"`
	Address  string            `json:"shipping_address"`
	Items    []json.RawMessage `json:"items"`
}

type orderItem struct {
	SKU       string `json:"sku"`
	Name      string `json:"name"`
	Quantity  int    `json:"quantity"`
	Price     int    `json:"unit_price_cents"`
	Currency  string `json:"currency"`
	Warehouse string `json:"warehouse"`
}

var (
	statuses  = strings.Fields("placed paid packed shipped delivered returned")
	names     = strings.Fields("adams baker chen diaz evans fischer garcia haddad ito jones kumar lopez meyer novak okafor")
	cities    = strings.Fields("Amsterdam Berlin Chicago Dublin Lisbon Lyon Madrid Osaka Prague Seattle Toronto Vienna")
	colours   = strings.Fields("black blue brown green grey orange purple red silver white yellow")
	materials = strings.Fields("aluminium bamboo ceramic cotton glass leather linen oak plastic rubber steel wool")
	products  = strings.Fields("backpack blanket bottle bowl chair clock desk jacket kettle lamp mirror mug pillow shelf tray vase")
)

// newOrder returns a random order in JSON, with as many items as it takes to reach size bytes.
func newOrder(rng *rand.Rand, size int) ([]byte, error) {
	oneOf := func(words []string) string { return words[rng.IntN(len(words))] }
	const year = 365 * 24 * time.Hour
	o := order{
		ID:       fmt.Sprintf("%016x%016x", rng.Uint64(), rng.Uint64()),
		Created:  time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC).Add(time.Duration(rng.Int64N(int64(year)))),
		Status:   oneOf(statuses),
		Customer: fmt.Sprintf("%016x", rng.Uint64()),
		Email:    fmt.Sprintf("%s%d@example.com", oneOf(names), rng.IntN(1000)),
		Address:  fmt.Sprintf("%d %s street, %05d %s", 1+rng.IntN(200), oneOf(names), rng.IntN(100_000), oneOf(cities)),
		Items:    []json.RawMessage{},
	}
	empty, err := json.Marshal(o)
	if err != nil {
		return nil, err
	}
	for length := len(empty) - len(","); length < size; {
		item, err := json.Marshal(orderItem{
			SKU:       fmt.Sprintf("%08X", rng.Uint32()),
			Name:      oneOf(colours) + " " + oneOf(materials) + " " + oneOf(products),
			Quantity:  1 + rng.IntN(9),
			Price:     100 + rng.IntN(50_000),
			Currency:  "EUR",
			Warehouse: oneOf(cities),
		})
		if err != nil {
			return nil, err
		}
		o.Items = append(o.Items, item)
		length += len(item) + len(",")
	}
	return json.Marshal(o)
}
