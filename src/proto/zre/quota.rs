//! The peer table is bounded in bytes, in total and per source address. When it is full, a HELLO
//! evicts a peer of the address that uses the most. A beacon never evicts, because its source can
//! be forged.

use super::*;

impl Network {
    pub(super) fn has_room_for_beacon(&self, from: IpAddr) -> bool {
        let dialling = self.peers.values().filter(|peer| !peer.is_open);
        let of_source = dialling.clone().filter(|peer| peer.source == from);
        if dialling.count() >= limit::ZRE_DIALLED_MAX || of_source.count() >= DIALLED_PER_SOURCE_MAX
        {
            return false;
        }
        let used = self.bytes_by_source(None);
        used.values().sum::<usize>() + PEER_BYTES_MIN <= TABLE_BYTES_MAX
            && used.get(&from).unwrap_or(&0) + PEER_BYTES_MIN <= TABLE_BYTES_PER_SOURCE_MAX
    }

    pub(super) fn bytes_by_source(&self, except: Option<&Uuid>) -> BTreeMap<IpAddr, usize> {
        let mut used = BTreeMap::new();
        for (_, peer) in self.peers.iter().filter(|(id, _)| Some(*id) != except) {
            *used.entry(peer.source).or_default() += peer.bytes();
        }
        used
    }

    /// Makes room for peer `id` to use `bytes` bytes of the table, evicting peers of sources that
    /// use more. Returns false if that is impossible.
    pub(super) fn make_room(&mut self, id: &Uuid, from: IpAddr, bytes: usize) -> bool {
        loop {
            let used = self.bytes_by_source(Some(id));
            let wanted = used.get(&from).unwrap_or(&0) + bytes;
            if bytes > HELLO_BYTES_MAX || wanted > TABLE_BYTES_PER_SOURCE_MAX {
                return false;
            }
            if used.values().sum::<usize>() + bytes <= TABLE_BYTES_MAX {
                return true;
            }
            let weight = |peer: &Peer| used.get(&peer.source).copied().unwrap_or_default();
            let others = self.peers.iter().filter(|(other, _)| *other != id);
            let heavier = others.filter(|(_, peer)| weight(peer) > wanted);
            let heaviest = heavier.max_by_key(|(_, peer)| (weight(peer), peer.bytes()));
            let Some(victim) = heaviest.map(|(id, _)| *id) else {
                return false;
            };
            self.disconnect(&victim);
        }
    }
}

/// Returns the table bytes that a peer with this HELLO uses.
pub(super) fn table_bytes(hello: &Hello) -> usize {
    let headers = hello.headers.iter().flat_map(|(name, value)| [name, value]);
    let texts = headers.chain(&hello.groups);
    let texts = texts.chain([&hello.endpoint, &hello.name]);
    let bytes: usize = texts.map(|text| size_of::<String>() + text.len()).sum();
    bytes.max(PEER_BYTES_MIN)
}
