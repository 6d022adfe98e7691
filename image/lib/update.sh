# The signing key and the update's file: a signed head, and the root (src/wire/update.rs).

# The key that signs: a new one is kept beside the image and never replaced, since boards that were
# flashed with it take updates of no other.
signing_key() {
    if [ "$sign" = new ]; then
        sign=$out/roundel-$board.signing.key
        [ ! -e "$sign" ] || fail "$sign already exists; use it with --sign $sign, or move it away"
        (umask 077 && openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 \
            -out "$sign" 2>/dev/null)
        echo "image/build.sh: wrote the signing key to $sign; keep it secret and back it up" >&2
    fi
    mkdir -p "$root/etc/roundel"
    openssl pkey -in "$sign" -pubout -out "$root/etc/roundel/update.pub" 2>/dev/null ||
        fail "$sign is not a private key in PEM format"
    [ "$(openssl pkey -in "$sign" -pubout -outform DER | wc -c)" = 91 ] ||
        fail "$sign is not a P-256 key; create one with --sign new"
}

make_update() {
    unsigned=$(image/lib/pack_update.sh "$work/root.squashfs" "$work")
    image/sign-update.sh sign "$sign" "$unsigned" "$out/roundel-$board-$version.update" >/dev/null
}
