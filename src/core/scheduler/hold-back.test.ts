/** Tests the rule for holding items back against the table that the Python client's tests also use. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import cases from './fixtures/hold-back.json' with { type: 'json' };
import { itemsFinishedSooner } from './hold-back.ts';

for (const { name, slowness, busy_slots: busySlots, finished_sooner: expected } of cases) {
  test(`the items that busy slots finish sooner: ${name}`, () => {
    assert.equal(itemsFinishedSooner(slowness, busySlots), expected);
  });
}
