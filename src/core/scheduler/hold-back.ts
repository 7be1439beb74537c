/**
 * The rule by which a batch keeps its last items away from a slow slot. The Python client has a copy, and
 * both are tested against fixtures/hold-back.json.
 *
 * *Slowness* is the time of an item in one slot, divided by its time in the fastest slot.
 */

/** Absorbs the rounding error of a quotient that should be a whole number. */
const tolerance = 1e-9;

/**
 * Counts the waiting items that the batch's busy slots will finish before a slot with this slowness could
 * finish one. That slot should stay idle unless more items than these are waiting.
 *
 * The sizes of the items are unknown, so each busy slot is assumed to have only just begun its present item.
 * @param busySlots The slowness of each slot that runs an item of the batch.
 */
export function itemsFinishedSooner(slowness: number, busySlots: Iterable<number>): number {
  let count = 0;
  for (const other of busySlots) count += Math.max(0, Math.floor(slowness / other + tolerance) - 1);
  return count;
}
