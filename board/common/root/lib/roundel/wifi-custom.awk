# Copies a configuration of wpa_supplicant, and corrects what would make it reject the file. Needs quotes.awk.

# Tutorials name the group netdev, which a board lacks. Nothing here uses the control socket.
/^[ \t]*ctrl_interface(_group)?[ \t]*=/ { next }

/^[ \t]*[a-z0-9_]+[ \t]*=/ {
    equals = index($0, "=")
    name = substr($0, 1, equals - 1)
    sub(/[ \t]+$/, "", name)
    text = trim(substr($0, equals + 1))
    inner = unquote(text)
    $0 = name "=" (length(inner) < length(text) ? "\"" inner "\"" : text)
}

{ print }
