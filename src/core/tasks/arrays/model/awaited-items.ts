/** The items that a streamed job array has not received, and the room for their files. */

export interface Room {
  readonly free_bytes: number;
  readonly held_bytes: number;
}

/** Returns how much more a client may upload. Waiting inputs leave half of the space to the outputs. */
export function aheadBytesOf({ free_bytes: freeBytes, held_bytes: heldBytes }: Room): number {
  return Math.max(0, (freeBytes - heldBytes) / 2);
}

interface AwaitedItems {
  readonly first_index: number;
  readonly last_index: number;
}

export function awaitedItemsText(
  id: string,
  { first_index: first, last_index: last }: AwaitedItems,
): string {
  const subject =
    first === last ? `item ${first} waits for its` : `items ${first} to ${last} wait for their`;
  return `${subject} files; if the upload has stopped, continue it in its directory with: muster fetch ${id} --follow`;
}
