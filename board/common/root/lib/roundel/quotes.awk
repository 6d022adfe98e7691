# Removes the spaces and quotes around a value. The text is UTF-8, and is handled as bytes.

BEGIN {
    # Editors substitute the quotes of their language, and sometimes only one of a pair.
    # " “ ” „ ‟ « » 「 」
    double_quotes = "\"|\342\200[\234\235\236\237]|\302[\253\273]|\343\200[\214\215]"
    # ' ‘ ’ ‚ ‛ ‹ ›
    single_quotes = "'|\342\200[\230\231\232\233\271\272]"
    # French typography puts a space that does not break inside its quotes.
    inner_space = "(\302\240|\342\200\257)"
    double_quotes = double_quotes "|\302\253" inner_space "|" inner_space "\302\273"
}

function trim(text) {
    sub(/^[ \t]+/, "", text)
    sub(/[ \t]+$/, "", text)
    return text
}

function strip(text, quotes,    inner) {
    inner = text
    return sub("^(" quotes ")", "", inner) && sub("(" quotes ")$", "", inner) ? inner : text
}

# Removes one pair of quotes.
function unquote(text,    inner) {
    inner = strip(text, double_quotes)
    return length(inner) < length(text) ? inner : strip(text, single_quotes)
}
