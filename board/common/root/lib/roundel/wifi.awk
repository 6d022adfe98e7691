# Translates wifi.conf (UTF-8, on standard input) into the files that `wifi-join` uses, in the
# directory `out`. The environment variable `file` is the name to use in messages. Needs quotes.awk.
#
# Prints one line for each mistake and then writes nothing. A message never quotes the file, because
# any line may hold the password. Writes nothing either if no network is configured.

function mistake(line, text) {
    if (++mistakes <= 4) print ENVIRON["file"] (line ? ", line " line : "") ": " text
}

function hex(text,    i, digits) {
    for (i = 1; i <= length(text); i++) digits = digits sprintf("%02x", code[substr(text, i, 1)])
    return digits
}

function check_encoding(name,    i, byte, pending) {
    for (i = 1; i <= length(value[name]); i++) {
        byte = code[substr(value[name], i, 1)]
        if (byte < 32 || byte == 127)
            return mistake(at[name], "the " name " contains a tab or control character; type it again")
        if ((byte >= 128 && byte < 192) != (pending > 0)) break
        pending = pending ? pending - 1 : (byte >= 192) + (byte >= 224) + (byte >= 240)
    }
    if (pending || i <= length(value[name]))
        mistake(at[name], "the " name " is not valid UTF-8; save the file with the encoding UTF-8")
}

function check_password(    size) {
    size = length(password)
    if (security == "open") {
        if (size) mistake(at["password"], "an open network has no password; remove it or set security=auto")
    } else if (!size) {
        mistake(at["password"], "the password is missing; add it, or set security=open if there is none")
    } else if (security == "wpa3") {
        if (size > 128) mistake(at["password"], "the password is longer than 128 bytes; check it")
    } else if (!is_key && (size < 8 || size > 63)) {
        mistake(at["password"], "the password is too " (size < 8 ? "short" : "long") \
            "; it must have 8 to 63 characters, or be a key of 64 hexadecimal digits")
    }
}

function check() {
    if (ssid == "") mistake(at["ssid"], "the network name is missing; type it after ssid=")
    if (length(ssid) > 32) mistake(at["ssid"], "the network name is longer than 32 bytes; check it")
    check_encoding("ssid")
    check_encoding("password")
    if (country !~ /^([A-Z][A-Z])?$/)
        mistake(at["country"], "the country is not valid; use a two-letter code such as DE, GB or US")
    if (security ~ /^(auto|wpa2|wpa3|open)$/) check_password()
    else mistake(at["security"], "unknown security mode; use auto, wpa2, wpa3 or open")
}

# wpa_supplicant has no escapes for a quoted passphrase, so it gets only hexadecimal values. `wifi`
# completes an empty psk= with the key that it derives from the files `ssid` and `passphrase`.
function write_supplicant(method, key_management, pmf,    to) {
    to = out "/" method ".conf"
    if (country != "") print "country=" country >to
    # Unlike the per-network setting, pmf=1 is ignored on a chip that cannot protect management frames.
    # sae_pwe=2 allows both ways of deriving the WPA3 password element.
    print "pmf=" pmf "\nsae_pwe=2\nnetwork={\nssid=" hex(ssid) "\nscan_ssid=1" >to
    print "key_mgmt=" key_management >to
    if (key_management ~ /SAE/) print "sae_password=" hex(password) >to
    if (key_management ~ /PSK/) print "psk=" (is_key ? password : "") >to
    print "}" >to
    print method >(out "/methods")
}

# See iwd.network(5) for the file name and the escapes.
function write_iwd(    to, i, c, escaped) {
    to = out "/iwd/" (ssid ~ /^[A-Za-z0-9 _-]+$/ ? ssid : "=" hex(ssid)) ".psk"
    for (i = 1; i <= length(password); i++) {
        c = substr(password, i, 1)
        escaped = escaped (c == "\\" ? "\\\\" : c == " " ? "\\s" : c)
    }
    print "[Security]\nPassphrase=" escaped "\n[Settings]\nHidden=true" >to
    if (security == "wpa3") print "TransitionDisable=true\nDisabledTransitionModes=personal" >to
    print "iwd" >(out "/methods")
}

function write() {
    print country >(out "/country")
    if (security == "open") return write_supplicant("open", "NONE", 0)
    if (security == "wpa3") {
        write_iwd()
        return write_supplicant("wpa3", "SAE", 2)
    }
    if (!is_key) {
        print ssid >(out "/ssid")
        print password >(out "/passphrase")
    }
    if (security == "wpa2" || is_key) {
        write_supplicant("wpa2", "WPA-PSK WPA-PSK-SHA256", 1)
    } else {
        write_supplicant("mixed", "SAE WPA-PSK WPA-PSK-SHA256", 1)
        write_iwd()
    }
    write_supplicant("basic", "WPA-PSK", 0)
}

BEGIN { for (i = 1; i < 256; i++) code[sprintf("%c", i)] = i }

/^[ \t]*(#|$)/ { next }

{
    equals = index($0, "=")
    name = tolower(trim(substr($0, 1, equals ? equals - 1 : 0)))
    text = unquote(trim(substr($0, equals + 1)))
    if (name == "psk") name = "password"
    if (!equals) {
        mistake(NR, "this line has no '='; write a setting such as ssid=My Network, or begin it with '#'")
    } else if (name !~ /^(ssid|password|country|security)$/) {
        mistake(NR, "unknown setting; the settings are ssid, password, country and security")
    } else if (value[name] == "" || (name == "security" && value[name] == "auto")) {
        value[name] = text
        at[name] = NR
    } else if (text != "") {
        mistake(NR, name " is already set on line " at[name] "; remove one of the two lines")
    }
}

END {
    ssid = value["ssid"] ""
    password = value["password"] ""
    country = toupper(value["country"])
    if (country == "UK") country = "GB"
    security = value["security"] == "" ? "auto" : tolower(value["security"])
    is_key = length(password) == 64 && password ~ /^[0-9A-Fa-f]+$/
    if (mistakes || ssid password == "") exit
    check()
    if (!mistakes) write()
}
