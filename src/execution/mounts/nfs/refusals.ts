/**
 * Replies to every ONC RPC call with SYSTEM_ERR (RFC 5531). That makes the kernel discard the dirty pages of
 * a mount. After `umount -f` alone, their writer cannot be killed and sync(2) hangs.
 */

const lastFragment = 0x8000_0000;
/** The record mark and the transaction id. Linux sends each call as one fragment. */
const headBytes = 8;
const REPLY = 1;
const SYSTEM_ERR = 5;

function refusalOf(xid: number): Buffer {
  // The zeros are MSG_ACCEPTED and an empty verifier.
  const words = [lastFragment + 24, xid, REPLY, 0, 0, 0, SYSTEM_ERR];
  const reply = Buffer.alloc(4 * words.length);
  for (const [index, word] of words.entries()) reply.writeUInt32BE(word, 4 * index);
  return reply;
}

/** Returns a function that takes the next bytes of one connection, and returns the replies. */
export function createRefuser(): (bytes: Buffer) => Buffer {
  let unread: Buffer = Buffer.alloc(0);
  return (bytes) => {
    unread = Buffer.concat([unread, bytes]);
    const replies = [];
    while (unread.length >= headBytes) {
      const end = 4 + (unread.readUInt32BE(0) % lastFragment);
      if (unread.length < end) break;
      replies.push(refusalOf(unread.readUInt32BE(4)));
      unread = unread.subarray(end);
    }
    return Buffer.concat(replies);
  };
}
