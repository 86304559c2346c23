package rulelab

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"reflect"
	"slices"
	"strings"

	"github.com/rootd/rootd/cmd/internal/lab/zerotier"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/rules"
)

// damagedCase is a list of rules with one mistake, and the list that ZeroTier's controller has stored for it.
type damagedCase struct {
	Sent      json.RawMessage `json:"sent"`
	Reference []vl2.Rule      `json:"reference"`
}

// compareAPIs sends damaged rules to both controllers, and prints those that rootd neither refuses nor reads in the same way.
func (l *lab) compareAPIs(ctx context.Context, root, reference *node) error {
	var cases []damagedCase
	refused, same := 0, 0
	for len(cases) < l.damaged {
		sent, err := damagedRules(l.rand)
		if err != nil {
			return err
		}
		theirs, err := reference.store(ctx, sent)
		if errors.Is(err, zerotier.ErrRefused) {
			continue // there is nothing to compare with
		} else if err != nil {
			return err
		}
		cases = append(cases, damagedCase{sent, theirs})
		switch ours, err := root.store(ctx, sent); {
		case errors.Is(err, zerotier.ErrRefused):
			refused++
		case err != nil:
			return err
		case reflect.DeepEqual(ours, theirs):
			same++
		default:
			fmt.Fprintf(os.Stdout, "read differently: %s\n", sent)
		}
	}
	fmt.Fprintf(os.Stdout, "%d damaged rules: rootd refuses %d, and reads %d as version %s does\n", len(cases), refused, same, reference.Version)
	return save(l, "damaged.jsonl", cases)
}

func (n *node) store(ctx context.Context, list json.RawMessage) ([]vl2.Rule, error) {
	var stored struct{ Rules []vl2.Rule }
	err := n.Call(ctx, http.MethodPost, "/controller/network/"+n.Address+"000001", `{"rules": `+string(list)+"}", &stored)
	return stored.Rules, err
}

// damagedRules returns one statement with a mistake, and the opposite action for all other frames.
func damagedRules(r *rand.Rand) (json.RawMessage, error) {
	addresses := strings.NewReplacer("FROMMAC", "02:00:00:00:00:01", "TOMAC", "02:00:00:00:00:02", "FROM", "8a1b2c3d4e", "TO", "77aa00bb11")
	statement, rest := randomStatements(r, 1, true), "accept;"
	if strings.HasPrefix(statement, "accept") {
		rest = "drop;"
	}
	if r.IntN(8) == 0 { // addresses are typed more often than other values
		statement = strings.Replace(statement, ";", " and "+pick(r, "", "not ")+"ipdest "+pick(r, ranges...)+";", 1)
	}
	program, err := rules.Compile("tag t1 id 1; tag t2 id 2; " + addresses.Replace(statement) + rest)
	if err != nil {
		return nil, err
	}
	var list []map[string]any
	b, err := json.Marshal(program.Rules)
	if err = errors.Join(err, json.Unmarshal(b, &list)); err != nil {
		return nil, err
	}
	for _, rule := range list {
		maps.DeleteFunc(rule, func(_ string, v any) bool { return v == false })
	}
	damage(r, list[r.IntN(len(list)-1)])
	return json.Marshal(list)
}

// damage makes a mistake that people and front ends make.
func damage(r *rand.Rand, rule map[string]any) {
	name, _ := rule["type"].(string)
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(rule)), func(key string) bool { return key == "type" })
	if len(keys) == 0 || r.IntN(6) == 0 {
		switch r.IntN(3) {
		case 0:
			rule["type"] = pick[any](r, strings.ToLower(name), name+" ", name[:len(name)-1], "ACTION_PRIORITY", "INTEGER_RANGE", nil, 1)
		case 1:
			rule[pick(r, "not", "or", "Not", "negate")] = pick[any](r, true, "true", "yes", "false", 1, 2, "", nil, []any{true})
		default:
			rule["type"] = pick(r, "ACTION_PRIORITY", "INTEGER_RANGE", "MATCH_IPV4_DEST", "MATCH_IPV6_DEST", "MATCH_ICMP", "MATCH_VLAN_ID")
		}
		return
	}
	key := pick(r, keys...)
	v := rule[key]
	b, _ := json.Marshal(v) // it was read from JSON
	text := strings.Trim(string(b), `"`)
	address, _, isRange := strings.Cut(text, "/")
	number, isNumber := v.(float64)
	switch choice := r.IntN(10); {
	case choice == 0:
		delete(rule, key)
	case choice == 1:
		delete(rule, key)
		rule[pick(r, strings.ToUpper(key), key+"s")] = v
	case choice < 6 && isRange:
		rule[key] = pick(r, address, address, address, address+"/", address+"/200", address+"/255.255.0.0", address+"/024")
	case choice < 6 && isNumber:
		rule[key] = pick[any](r, text, "0"+text, json.Number(text+".0"), number+0.5, -number-1, number+65536, number+1<<32, "0x"+text)
	default:
		rule[key] = pick[any](r, nil, "", true, "any", []any{v}, " "+text, text+" ", text+","+text, strings.ToUpper(text), text[1:], text+"0")
	}
}
