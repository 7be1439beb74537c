//! The tickets that a node gets in place of an API key. See docs/reference/memory-protocol.md.

use std::io;

const SECRET_AT: usize = 40;
const SECRET_END: usize = 72;
/// The start of a node's URI in its certificate, with the DER tag and length. A cluster uses the second form until
/// it is upgraded.
const NODE_URIS: [&[u8]; 2] = [b"\x86\x2emuster://node/", b"\x86\x2cmuster:node:"];
const NODE_ID_LENGTH: usize = 32;

/// Returns the memory ticket of a key or, given the peer's certificate in DER, the ticket for that node.
pub fn derive(api_key: &[u8], certificate: Option<&[u8]>) -> io::Result<Vec<u8>> {
    let (secret, certificate) = match api_key.get(SECRET_AT..SECRET_END).zip(certificate) {
        Some(both) => both,
        None => return Ok(api_key.iter().copied().take(SECRET_END).collect()),
    };
    let node_id = NODE_URIS
        .iter()
        .find_map(|uri| certificate.windows(uri.len() + NODE_ID_LENGTH).find_map(|bytes| bytes.strip_prefix(*uri)))
        .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "the server is not a node; check the address"))?;
    let mask = sha256(&[&sha256(secret), node_id].concat());
    let proof: String = secret.iter().zip(mask).map(|(a, b)| format!("{:02x}", a ^ b)).collect();
    Ok([&api_key[..SECRET_AT], node_id, b"_", proof.as_bytes()].concat())
}

/// FIPS 180-4, section 5.3.3.
#[rustfmt::skip]
const INITIAL_HASH: [u32; 8] = [
    0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19,
];

/// FIPS 180-4, section 4.2.2.
#[rustfmt::skip]
const ROUND_CONSTANTS: [u32; 64] = [
    0x428a2f98, 0x71374491, 0xb5c0fbcf, 0xe9b5dba5, 0x3956c25b, 0x59f111f1, 0x923f82a4, 0xab1c5ed5,
    0xd807aa98, 0x12835b01, 0x243185be, 0x550c7dc3, 0x72be5d74, 0x80deb1fe, 0x9bdc06a7, 0xc19bf174,
    0xe49b69c1, 0xefbe4786, 0x0fc19dc6, 0x240ca1cc, 0x2de92c6f, 0x4a7484aa, 0x5cb0a9dc, 0x76f988da,
    0x983e5152, 0xa831c66d, 0xb00327c8, 0xbf597fc7, 0xc6e00bf3, 0xd5a79147, 0x06ca6351, 0x14292967,
    0x27b70a85, 0x2e1b2138, 0x4d2c6dfc, 0x53380d13, 0x650a7354, 0x766a0abb, 0x81c2c92e, 0x92722c85,
    0xa2bfe8a1, 0xa81a664b, 0xc24b8b70, 0xc76c51a3, 0xd192e819, 0xd6990624, 0xf40e3585, 0x106aa070,
    0x19a4c116, 0x1e376c08, 0x2748774c, 0x34b0bcb5, 0x391c0cb3, 0x4ed8aa4a, 0x5b9cca4f, 0x682e6ff3,
    0x748f82ee, 0x78a5636f, 0x84c87814, 0x8cc70208, 0x90befffa, 0xa4506ceb, 0xbef9a3f7, 0xc67178f2,
];

/// SHA-256 (FIPS 180-4, section 6.2), which the standard library lacks.
fn sha256(message: &[u8]) -> Vec<u8> {
    let sum = |terms: &[u32]| terms.iter().fold(0u32, |total, term| total.wrapping_add(*term));
    let rotations = |x: u32, counts: &[u32]| counts.iter().fold(0, |all, count| all ^ x.rotate_right(*count));
    let mut padded = [message, &[0x80]].concat();
    padded.resize((message.len() + 8) / 64 * 64 + 56, 0);
    padded.extend((message.len() as u64 * 8).to_be_bytes());
    let mut hash = INITIAL_HASH;
    for block in padded.chunks(64) {
        let mut w: Vec<u32> = block.chunks(4).map(|b| u32::from_be_bytes([b[0], b[1], b[2], b[3]])).collect();
        for t in 16..64 {
            let (x, y) = (w[t - 15], w[t - 2]);
            w.push(sum(&[w[t - 16], rotations(x, &[7, 18]) ^ (x >> 3), w[t - 7], rotations(y, &[17, 19]) ^ (y >> 10)]));
        }
        let mut state = hash;
        for (word, constant) in w.into_iter().zip(ROUND_CONSTANTS) {
            let [a, b, c, d, e, f, g, h] = state;
            let t1 = sum(&[h, rotations(e, &[6, 11, 25]), (e & f) ^ (!e & g), constant, word]);
            let t2 = sum(&[rotations(a, &[2, 13, 22]), (a & b) ^ (a & c) ^ (b & c)]);
            state = [sum(&[t1, t2]), a, b, c, sum(&[d, t1]), e, f, g];
        }
        hash = std::array::from_fn(|at| sum(&[hash[at], state[at]]));
    }
    hash.iter().flat_map(|word| word.to_be_bytes()).collect()
}

#[test]
fn a_ticket_names_the_node_in_the_certificate() {
    let (prefix, node_id) = ("p".repeat(SECRET_AT), "a".repeat(NODE_ID_LENGTH));
    let key = format!("{prefix}{}", "s".repeat(64)).into_bytes();
    let proof = "3414367d63bf3f229696f8c67c906110b4a9db1950e88f2eb54d98ba825587e3";
    for uri in NODE_URIS {
        let certificate = [b"before", uri, node_id.as_bytes(), b"after"].concat();
        assert_eq!(derive(&key, Some(&certificate)).unwrap(), format!("{prefix}{node_id}_{proof}").into_bytes());
    }
    assert_eq!(derive(&key, None).unwrap(), key[..SECRET_END]);
    assert!(derive(&key, Some(b"the certificate of a service")).is_err());
}
