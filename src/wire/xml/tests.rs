//! Tests of parsing and encoding XML.

use super::*;
use proptest::prelude::*;

fn namespaces() -> impl Strategy<Value = String> {
    prop_oneof![9 => "[a-z:/.]{0,9}", 1 => Just(XML_NAMESPACE.to_owned())]
}

fn leaves() -> impl Strategy<Value = Element> {
    (
        namespaces(),
        "[A-Za-z][A-Za-z0-9_]{0,9}",
        prop::collection::btree_map("[a-w][a-z]{0,5}", "[ -~\t\n\u{e4}]{0,9}", 0..3),
        prop::collection::vec(("[a-z:/.]{1,9}", "[a-w][a-z]{0,5}", "[ -~\t]{0,9}"), 0..3),
        prop::option::of("[a-w][a-z]{0,5}"),
        "[ -~\r\n\t\u{6f22}]{0,20}",
    )
        .prop_map(|(namespace, name, attributes, others, xml, text)| Element {
            namespace,
            name,
            attributes: attributes.into_iter().collect(),
            qualified: xml
                .map(|name| (XML_NAMESPACE.to_owned(), name, "1".to_owned()))
                .into_iter()
                .chain(others)
                .collect(),
            text: text.trim().to_owned(),
            children: Vec::new(),
        })
}

fn trees() -> impl Strategy<Value = Element> {
    leaves().prop_recursive(4, 20, 4, |inner| {
        (leaves(), prop::collection::vec(inner, 1..4)).prop_map(|(mut element, children)| {
            element.text.clear();
            element.children = children;
            element
        })
    })
}

#[test]
fn names_that_cannot_be_encoded_are_refused() {
    for text in [
        "<a><\n/></a>",
        "<a b=\"1\" !=\"2\"/>",
        "<1/>",
        "<a-\u{7f}/>",
    ] {
        assert_eq!(
            Element::parse(text.as_bytes()),
            Err(XmlError::Malformed),
            "{text:?}"
        );
    }
    let read = Element::parse("<_é-1.x ü=\"1\"/>".as_bytes()).unwrap();
    assert_eq!(read.name, "_é-1.x");
}

#[test]
fn characters_that_xml_cannot_carry_are_refused() {
    for (text, c) in [
        ("<a>\u{8}</a>", '\u{8}'),
        ("<a>&#8;</a>", '\u{8}'),
        ("<a>&#xFFFE;</a>", '\u{fffe}'),
        ("<a><![CDATA[\u{12}]]></a>", '\u{12}'),
        ("<a b='\u{1b}'/>", '\u{1b}'),
        ("<a b='&#x1b;'/>", '\u{1b}'),
        ("<a xmlns='&#31;'/>", '\u{1f}'),
        ("<a \0='1'/>", '\0'),
        ("<a><!--\u{ffff}--></a>", '\u{ffff}'),
    ] {
        let refused = Err(XmlError::Character(c));
        assert_eq!(Element::parse(text.as_bytes()), refused, "{text:?}");
        assert_eq!(push_text(&mut String::new(), &c.to_string()), Err(c));
    }
    let every = "<a>b\t\u{7f}\u{85}\u{d7ff}\u{e000}\u{fffd}\u{10ffff}&#9;&#10;&#13;c</a>";
    let read = Element::parse(every.as_bytes()).unwrap();
    let text = "b\t\u{7f}\u{85}\u{d7ff}\u{e000}\u{fffd}\u{10ffff}\t\n\rc";
    assert_eq!(read.text, text);
    assert_eq!(Element::parse(&read.emit()), Ok(read));
}

#[test]
fn the_namespace_of_xml_is_written_with_its_own_prefix() {
    let text = "<a xmlns='urn:x' xml:lang='en'><xml:b><c xml:lang='de'/></xml:b></a>";
    let read = Element::parse(text.as_bytes()).unwrap();
    assert_eq!(read.qualified_text(XML_NAMESPACE, "lang"), Some("en"));
    assert_eq!(read.children[0].namespace, XML_NAMESPACE);
    assert_eq!(read.children[0].children[0].namespace, "urn:x");
    assert_eq!(Element::parse(&read.emit()), Ok(read));
}

#[test]
fn reserved_namespaces_are_refused_however_they_are_written() {
    for text in [
        "<a xmlns='http://www.w3.org/XML/1998/namespace'/>",
        "<a xmlns:q='http://www.w3.org/XML/1998/namespace'/>",
        "<q:a xmlns:q='http://www.w3.org/XML/1998/namespac&#101;'/>",
        "<a xml:b='1' q:b='1' xmlns:q='http://www.w3.org/XML/1998/namespac&#101;'/>",
        "<a xmlns='http://www.w3.org/2000/xmlns/'/>",
        "<q:a xmlns:q='http://www.w3.org/2000/xmlns&#47;'/>",
        "<xmlns:a/>",
    ] {
        let read = Element::parse(text.as_bytes());
        assert_eq!(read, Err(XmlError::Malformed), "{text}");
    }
}

proptest! {
    #[test]
    fn tree_round_trips(tree in trees()) {
        let bytes = tree.emit();
        prop_assert_eq!(Element::parse(&bytes), Ok(tree));
    }

    #[test]
    fn parser_never_panics(bytes: Vec<u8>, text in "[<>/&;!a=\"' \\[\\]-]{0,60}") {
        let _ = Element::parse(&bytes);
        let _ = Element::parse(text.as_bytes());
    }
}

#[test]
fn prefixes_do_not_matter() {
    let plain = Element::parse(b"<a xmlns='urn:x'><b>1</b></a>").unwrap();
    let prefixed =
        Element::parse(b"\xef\xbb\xbf<?xml version='1.0'?><q:a xmlns:q='urn:x'><q:b>1</q:b></q:a>");
    assert_eq!(prefixed, Ok(plain));
}

#[test]
fn verbatim_parse_preserves_white_space() {
    let text = b"<a> <b> x&#13;\n</b> </a>";
    let read = Element::parse_verbatim(text).unwrap();
    assert_eq!(read.child_text("b"), Some(" x\r\n"));
    assert_eq!(read.text, "");
    let read = Element::parse(text).unwrap();
    assert_eq!(read.child_text("b"), Some("x"));
}

#[test]
fn malformed_and_oversized_documents_are_refused() {
    let deep = |depth: usize| "<a>".repeat(depth) + &"</a>".repeat(depth);
    let bomb = "<!DOCTYPE a [<!ENTITY x 'y'>]><a>&x;</a>";
    for (text, expected) in [
        (bomb, XmlError::DocType),
        ("<a>&x;</a>", XmlError::Malformed),
        ("<a>&#xFFFFFFFF;</a>", XmlError::Malformed),
        ("<a>", XmlError::Malformed),
        ("<a></b>", XmlError::Malformed),
        ("<a/><b/>", XmlError::Malformed),
        ("<a/>text", XmlError::Malformed),
        ("<q:a/>", XmlError::Malformed),
        ("<a b='1' b='2'/>", XmlError::Malformed),
        ("", XmlError::Malformed),
    ] {
        assert_eq!(Element::parse(text.as_bytes()), Err(expected), "{text}");
    }
    assert_eq!(Element::parse(b"<a>\xff</a>"), Err(XmlError::Encoding));
    assert!(Element::parse(deep(limit::XML_DEPTH_MAX).as_bytes()).is_ok());
    let too_deep = deep(limit::XML_DEPTH_MAX + 1);
    assert_eq!(Element::parse(too_deep.as_bytes()), Err(XmlError::TooDeep));
    let got = limit::XML_BYTES_MAX + 1;
    let long = vec![b' '; got];
    assert_eq!(Element::parse(&long), Err(XmlError::TooLong { got }));
}

#[test]
fn parsed_size_of_a_document_is_bounded() {
    let parse = |namespace: &str, attributes: &str, children: &str| {
        let text =
            format!("<a xmlns='{namespace}' xmlns:q='{namespace}'{attributes}>{children}</a>");
        assert!(text.len() <= limit::XML_BYTES_MAX);
        Element::parse(text.as_bytes())
    };
    let long = "n".repeat(16_000);
    let attributes = String::from_iter((0..2_000).map(|it| format!(" q:a{it}=''")));
    for parsed in [
        parse(&long, "", &"<b/>".repeat(8_000)),
        parse(&long, &attributes, ""),
        parse("", "", &"<b/>".repeat(16_000)),
        parse(&"\"".repeat(1_000), "", &"<b/>".repeat(500)),
    ] {
        let error = parsed.map(drop).unwrap_err().to_string();
        assert!(error.contains("over 1 MiB once parsed"), "{error}");
    }
    let ordinary = parse(
        "urn:schemas-upnp-org:device-1-0",
        "",
        &"<url>/</url>".repeat(5_000),
    );
    assert_eq!(ordinary.unwrap().parsed_bytes(), 5_001 * (NODE_BYTES + 31));
    assert_eq!(
        parse(&long, "", "<b/>").unwrap().children[0].namespace,
        long
    );
}
