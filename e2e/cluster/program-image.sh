#!/bin/bash
# program-image.sh NAME:TAG OUT.tar BINARY [DIR [BINARY...]]: an image of built programs, without a daemon: they go into DIR
# (/bin), stripped, with the loader and the libraries that they name. The first one is what it runs. WORKUSER as for image.sh.
# EXTRA=FILE=PATH adds a file.
set -euo pipefail
K=$(cd "$(dirname "$0")" && pwd)
name=$1 out=$2 first=$3 dir=${4:-/bin}; shift 3; shift || true
t=$(mktemp -d); trap 'rm -rf "$t"' EXIT
files=(${EXTRA:+"$EXTRA"})
for b in "$first" "$@"; do
  p=$(basename "$b")
  objcopy --strip-debug "$b" "$t/$p" 2>/dev/null || cp "$b" "$t/$p"
  files+=("$t/$p=$dir/$p")
done
# What a program loads when it needs it: HDFS may ask for Kerberos.
loaded=()
if grep -q libgssapi_krb5 "$first"; then
  loaded=("$(PATH=$PATH:/sbin:/usr/sbin ldconfig -p | sed -nE 's#^.*libgssapi_krb5\.so\.2 .*=> (/.*)$#\1#p' | head -n 1)")
  if [ -z "${loaded[0]}" ]; then echo "program-image: no libgssapi_krb5.so.2: install libgssapi-krb5-2" >&2; exit 1; fi
  files+=("${loaded[0]}=${loaded[0]}")
fi
files+=($("$K/libraries.sh" "$first" "$@" "${loaded[@]}"))
c=/etc/ssl/certs/ca-certificates.crt
if [ -f $c ]; then files+=("$c=$c"); fi
bash "$K/image.sh" "$name" "$out" "[\"$dir/$(basename "$first")\"]" "${files[@]}"
