// Command backup is a program of a user of ba6ac78. It imports a peer into a running rootd, saves an archive, and finds the peer in it.
//
// Do not update this file: it must compile with that version and with the current one.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/vl1"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/admin"
)

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: backup SOCKET IDENTITY ARCHIVE")
	}
	ctx, archive := context.Background(), os.Args[3]
	client := admin.NewClient(os.Args[1])
	defer client.Close()

	identity, err := vl1.ParseIdentity(os.Args[2])
	check(err)
	imported, err := client.ImportPeers(ctx, []vl1.Identity{identity})
	check(err)
	peer, err := client.Peer(ctx, identity.Address)
	check(err)
	fmt.Printf("imported %d: %v\n", imported.Created, peer.Address)

	save(ctx, client, archive)
	for address, key := range keysIn(archive) {
		fmt.Printf("archived %v, same key: %t\n", address, snapshot.KeyFingerprint(key) == snapshot.KeyFingerprint(identity.Key))
	}
}

func save(ctx context.Context, client *admin.Client, path string) {
	head, state, err := client.Snapshot(ctx, false)
	check(err)
	defer state.Close()
	var meta snapshot.Meta
	check(json.Unmarshal(head.Meta, &meta))

	file, err := snapshot.Create(path)
	check(err)
	copyState := func(w io.Writer) error {
		_, err := io.Copy(w, state)
		return err
	}
	_, err = snapshot.Write(file, meta, copyState, snapshot.Secrets{}, snapshot.Seal{})
	check(err)
	check(file.Commit())
}

func keysIn(path string) map[vl1.Address]vl1.PublicKey {
	archive, file, err := snapshot.Read(path)
	check(err)
	defer file.Close()
	keys := map[vl1.Address]vl1.PublicKey{}
	check(archive.Peers(nil, func(r *table.Record) error {
		keys[r.Address] = r.Key
		return nil
	}))
	return keys
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
