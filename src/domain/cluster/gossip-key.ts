/** The text form of a gossip encryption key. */

/** A base64 Serf key of 16, 24 or 32 bytes. */
const keyPattern = '([A-Za-z0-9+/]{22}==|[A-Za-z0-9+/]{32}|[A-Za-z0-9+/]{43}=)';

/** JSON Schema pattern for a gossip key. The empty string means that gossip is not encrypted. */
export const gossipKeyPattern = `^${keyPattern}?$`;

const keyExpression = new RegExp(`^${keyPattern}$`);

/** Whether the text is a well-formed Serf key. */
export function isGossipKey(text: string): boolean {
  return keyExpression.test(text);
}
