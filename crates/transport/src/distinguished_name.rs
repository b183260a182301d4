//! Distinguished names as Java's `X500Principal.getName()` writes them (RFC 2253): ACLs and `super.users` that were
//! written for Kafka name clients so.

use std::fmt::Write;

use x509_parser::x509::{AttributeTypeAndValue, X509Name};

/// Attributes that have a short name in RFC 2253; Java writes all others by their numbers.
const SHORT_NAMES: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// Formats a distinguished name as Java does, with its last component first.
pub(crate) fn as_java(name: &X509Name<'_>) -> String {
    let parts: Vec<_> = name.iter_rdn().collect();
    let written = parts.iter().rev().map(|part| {
        let attributes: Vec<_> = part.iter().map(attribute).collect();
        attributes.join("+")
    });
    written.collect::<Vec<_>>().join(",")
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let number = attribute.attr_type().to_id_string();
    let short = SHORT_NAMES.iter().find(|(known, _)| *known == number);
    match (short, text(attribute)) {
        (Some((_, name)), Some(text)) => format!("{name}={}", escaped(&text)),
        (Some((_, name)), None) => format!("{name}=#{}", encoded(attribute)),
        (None, _) => format!("{number}=#{}", encoded(attribute)),
    }
}

/// Returns an attribute's value as text, if it has one of the ASN.1 string types.
fn text(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let value = attribute.attr_value();
    match value.header.tag().0 {
        // UTF8String, PrintableString, IA5String, GeneralString
        12 | 19 | 22 | 27 => std::str::from_utf8(value.data).ok().map(str::to_owned),
        // T61String, which everybody takes for Latin-1
        20 => Some(value.data.iter().copied().map(char::from).collect()),
        // BMPString
        30 => {
            let units = value
                .data
                .as_chunks::<2>()
                .0
                .iter()
                .map(|&pair| u16::from_be_bytes(pair));
            char::decode_utf16(units).collect::<Result<_, _>>().ok()
        }
        _ => None,
    }
}

/// Returns an attribute's DER-encoded value in hexadecimal.
fn encoded(attribute: &AttributeTypeAndValue<'_>) -> String {
    let value = attribute.attr_value();
    let (tag, length) = (value.header.tag().0 as u8, value.data.len());
    let mut bytes = vec![tag];
    match length {
        0..=0x7f => bytes.push(length as u8),
        _ => {
            let digits: Vec<u8> = length
                .to_be_bytes()
                .into_iter()
                .skip_while(|byte| *byte == 0)
                .collect();
            bytes.push(0x80 | digits.len() as u8);
            bytes.extend(digits);
        }
    }
    bytes.extend_from_slice(value.data);
    bytes.iter().fold(String::new(), |mut hex, byte| {
        // Writing to a String cannot fail.
        let _ = write!(hex, "{byte:02x}");
        hex
    })
}

/// Escapes special characters, and leading and trailing spaces, with a backslash.
fn escaped(text: &str) -> String {
    let (first, last) = (text.trim_start_matches(' '), text.trim_end_matches(' '));
    let (begins, ends) = (text.len() - first.len(), last.len());
    let mut written = String::with_capacity(text.len());
    for (at, character) in text.char_indices() {
        let at_an_end = character == ' ' && (at < begins || at >= ends);
        if at_an_end || ",=+<>#;\"\\".contains(character) {
            written.push('\\');
        }
        written.push(character);
    }
    written
}

#[cfg(test)]
mod tests {
    use x509_parser::prelude::FromDer;

    use super::*;

    /// Names encoded by OpenSSL, each with the text that Java 17 formats it as.
    const JAVA: [(&str, &str); 6] = [
        (
            "3060310b3009060355040613024154310d300b06035504080c045769656e310d300b06035504070c045769656e310e300c060355040a0c054f74746c613110300e060355040b0c07436c75737465723111300f06035504030c0862726f6b65722d31",
            r"CN=broker-1,OU=Cluster,O=Ottla,L=Wien,ST=Wien,C=AT",
        ),
        (
            "305d31133011060a0992268993f22c64011916036f726731153013060a0992268993f22c64011916056f74746c61311f301d06035504030c16612c20622b6320226422203c653e3b665c673d682369310e300c060355040a0c057461620978",
            "O=tab\tx,CN=a\\, b\\+c \\\"d\\\" \\<e\\>\\;f\\\\g\\=h\\#i,DC=ottla,DC=org",
        ),
        (
            "302b310e300c06035504030c05236861736831193017060355040a0c10206c65616420616e6420747261696c20",
            r"O=\ lead and trail\ ,CN=\#hash",
        ),
        (
            "30433110300e060355040a0c074772c3b6c39f653113301106035504030c0ad0b0d0bbd0b8d181d0b0311a301806092a864886f70d010901160b6140622e6578616d706c65",
            r"1.2.840.113549.1.9.1=#160b6140622e6578616d706c65,CN=алиса,O=Größe",
        ),
        (
            "3030310a3008060355040a0c01783122300c06035504030c05616c6963653012060a0992268993f22c6401010c0434373131",
            r"CN=alice+UID=4711,O=x",
        ),
        (
            "305d310a3008060355040a0c0178310b3009060355040513023132310b3009060355040c0c024472310b3009060355042a0c02416c310c300a06035504040c03496365310a300806035504030c017a310e300c06035504090c055374722031",
            r"STREET=Str 1,CN=z,2.5.4.4=#0c03496365,2.5.4.42=#0c02416c,2.5.4.12=#0c024472,2.5.4.5=#13023132,O=x",
        ),
    ];

    #[test]
    fn names_are_formatted_as_in_java() {
        for (hex, java) in JAVA {
            let bytes: Vec<u8> = (0..hex.len())
                .step_by(2)
                .map(|at| u8::from_str_radix(&hex[at..at + 2], 16).expect("hexadecimal"))
                .collect();
            let (_, name) = X509Name::from_der(&bytes).expect("a name");
            assert_eq!(as_java(&name), java);
        }
    }
}
