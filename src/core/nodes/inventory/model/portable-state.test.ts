/** Tests the parsers for Windows and macOS. The samples were written by hand, in the tools' formats. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseIoregIdleMs, parsePmset, parseVmStat, parseWindowsPower } from './portable-state.ts';

test('parses the power status of Windows', () => {
  assert.deepEqual(parseWindowsPower(Uint8Array.of(0, 1, 80)), { battery: 80, mains: false });
  assert.deepEqual(parseWindowsPower(Uint8Array.of(1, 8, 255)), { mains: true });
  assert.deepEqual(parseWindowsPower(Uint8Array.of(1, 128, 255)), {});
});

test('parses the power status of macOS', () => {
  const output = (source: string, state: string) =>
    `Now drawing from '${source}'\n -InternalBattery-0 (id=4653155)\t${state} remaining present: true\n`;
  assert.deepEqual(parsePmset(output('AC Power', '100%; charged; 0:00')), {
    battery: 100,
    mains: true,
  });
  assert.deepEqual(parsePmset(output('Battery Power', '7%; discharging; 0:21')), {
    battery: 7,
    mains: false,
  });
  assert.deepEqual(parsePmset("Now drawing from 'AC Power'\n"), {});
});

test('parses the idle time and available memory of macOS', () => {
  assert.equal(parseIoregIdleMs('    {\n      "HIDIdleTime" = 61234567890\n    }'), 61_234);
  assert.equal(parseIoregIdleMs(''), undefined);
  const pages = ['free: 10', 'active: 500', 'inactive: 20', 'speculative: 2'].map(
    (line) => `Pages ${line}.`,
  );
  const text = ['Mach Virtual Memory Statistics: (page size of 16384 bytes)', ...pages].join('\n');
  assert.equal(parseVmStat(text), 32 * 16_384);
  assert.equal(parseVmStat(''), undefined);
});
