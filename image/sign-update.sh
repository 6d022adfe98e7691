#!/bin/sh
# Creates a key pair for updates, and signs updates with it. This file is part of every release and
# runs outside the repository, so it uses only POSIX tools and openssl.
set -eu

usage() {
    cat <<'TEXT'
usage: sign-update.sh new-key KEY
       sign-update.sh sign KEY FILE.unsigned [OUTPUT]

  new-key  Writes a new private key to the file KEY, and its public key to update.pub in the same
           directory. Copy update.pub to the boot partition of each SD card before its first boot.
  sign     Signs an update from a release with the private key KEY, and prints the path of the
           result (default: FILE.update). Install it with `roundel update`.
TEXT
}

fail() {
    echo "sign-update.sh: $1" >&2
    exit 1
}

header_bytes=4096
# Size of a P-256 public key in DER.
public_key_bytes=91

new_key() {
    public=$(dirname "$1")/update.pub
    [ "$(basename "$1")" != update.pub ] || fail "update.pub is the public key; choose another name"
    for file in "$1" "$public"; do
        [ ! -e "$file" ] || fail "$file already exists, and boards may depend on it; move it away first"
    done
    (umask 077 && openssl ecparam -name prime256v1 -genkey -noout -out "$1")
    openssl pkey -in "$1" -pubout -out "$public"
    echo "Private key: $1 (keep it secret, and back it up)"
    echo "Public key:  $public (copy it to the boot partition of each SD card)"
}

# Prints what follows the header of the update $1.
root_of() {
    tail -c +$((header_bytes + 1)) "$1"
}

sign() {
    key=$1 input=$2 output=${3:-${2%.unsigned}.update}
    for file in "$key" "$input"; do
        [ -r "$file" ] || fail "cannot read $file"
    done
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    openssl pkey -in "$key" -pubout -outform DER -out "$work/public" 2>/dev/null ||
        fail "$key is not a private key in PEM format; use the KEY file that new-key wrote"
    [ $(($(wc -c <"$work/public"))) -eq $public_key_bytes ] ||
        fail "$key is not a P-256 key; create one with: sign-update.sh new-key KEY"

    dd if="$input" bs=$header_bytes count=1 2>/dev/null | tr -d '\000' | sed '/^signature=/,$d' \
        >"$work/header"
    [ "$(head -n 1 "$work/header")" = "roundel-update 1" ] ||
        fail "$input is not a roundel update; use a file of the release that ends in .unsigned"
    sum=$(root_of "$input" | openssl dgst -sha256 | sed 's/.* //')
    grep -qx "sha256=$sum" "$work/header" || fail "$input is damaged or incomplete; download it again"

    openssl dgst -sha256 -sign "$key" -out "$work/signature" "$work/header"
    echo "signature=$(od -An -v -tx1 "$work/signature" | tr -d ' \n')" >>"$work/header"
    # conv=sync pads the header with zeros.
    dd if="$work/header" of="$work/update" bs=$header_bytes conv=sync 2>/dev/null
    root_of "$input" >>"$work/update"
    mv "$work/update" "$output"
    echo "$output"
}

export LC_ALL=C
command -v openssl >/dev/null || fail "openssl is missing; install it and try again"
case ${1:-}:$# in
new-key:2) new_key "$2" ;;
sign:3 | sign:4) shift && sign "$@" ;;
--help:1 | -h:1) usage ;;
*) usage >&2 && exit 2 ;;
esac
