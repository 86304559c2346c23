#!/bin/sh
# bpf.sh FILE.c [FLAG…]: compiles XDP programs into program_bpfel_linux.{o,go}. These are committed, so a build needs no C compiler.
# Run by `go generate`. Needs clang and the headers of libbpf (Debian: clang, llvm, libbpf-dev). The flags are those of bpf2go.
set -eu
source=$1
shift
exec go run github.com/cilium/ebpf/cmd/bpf2go -target bpfel -no-global-types -output-suffix _linux "$@" \
  -cflags "-O2 -mcpu=v3 -fno-strict-aliasing -Wall -Werror -I/usr/include/$(uname -m)-linux-gnu" program "$source"
