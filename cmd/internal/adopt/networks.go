package adopt

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/controllerapi"
	"github.com/rootd/rootd/transport/vl2"
)

// HasNetworks reports whether the zerotier-one has the directory of a controller.
func (h Home) HasNetworks() bool { return h.has(dirNetworks) }

// Networks reads the networks that the controller stored.
func (h Home) Networks() ([]admin.Adopted, error) {
	root := h.path(dirNetworks)
	files, err := os.ReadDir(root)
	if err != nil {
		return nil, err
	}
	var all []admin.Adopted
	for _, f := range files {
		text, ok := strings.CutSuffix(f.Name(), ".json")
		id, err := vl2.ParseNetworkID(text)
		if !ok || err != nil {
			continue
		}
		m, err := readRecord(filepath.Join(root, f.Name()))
		if err != nil {
			return nil, err
		}
		if err := checkRules(m); err != nil {
			return nil, rulesError{fmt.Errorf("%s: %w", filepath.Join(root, f.Name()), err)}
		}
		n := admin.Adopted{Change: *controllerapi.ReadNetwork(m, nil)}
		n.ID = id
		warnOfNetwork(&n, m)
		if err := h.readDevices(&n, filepath.Join(root, text, "member")); err != nil {
			return nil, err
		}
		all = append(all, n)
	}
	return all, nil
}

// checkRules refuses rules that would let more frames pass here than at the old controller.
func checkRules(m map[string]any) error {
	rules, named := m["rules"]
	if _, isList := rules.([]any); named && !isList {
		return errors.New("rules is not a list")
	}
	return controllerapi.CheckRules(m)
}

// damagedError is the error for a record that is not valid JSON.
type damagedError struct{ error }

func (damagedError) Hint() string {
	return "restore the file from a backup, or remove it to continue without it"
}

// rulesError is the error for a network whose rules would change their meaning here.
type rulesError struct{ error }

func (rulesError) Hint() string {
	return "correct it in a copy of the directory, and take over the copy"
}

func readRecord(path string) (map[string]any, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	m, err := decodeRecord(b)
	if err != nil {
		return nil, damagedError{fmt.Errorf("%s is damaged: %w", path, err)}
	}
	return m, nil
}

// decodeRecord reads one JSON object. An editor may have saved it: some settings exist only in the file.
func decodeRecord(b []byte) (m map[string]any, err error) {
	d := json.NewDecoder(bytes.NewReader(bytes.TrimPrefix(b, []byte("\ufeff"))))
	d.UseNumber()
	if err := d.Decode(&m); err != nil {
		return nil, err
	}
	if m == nil || d.More() {
		return nil, errors.New("it is not one JSON object")
	}
	return m, nil
}
