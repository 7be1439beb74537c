/** Tests the interpretation of temperature sensors and power supplies. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { hottestOf, parseTermuxBattery, powerOf } from './sensors.ts';

test('uses the hottest CPU sensor and ignores a hotter disk', () => {
  const sensors = [
    { name: 'nvme', text: '71850\n' },
    { name: 'k10temp', text: '52000' },
    { name: 'k10temp', text: '54625' },
  ];
  assert.equal(hottestOf(sensors), 54.6);
});

test('falls back to the hottest plausible sensor if there is no CPU sensor', () => {
  const broken = { name: 'acpitz', text: '-273200' };
  assert.equal(hottestOf([{ name: 'acpitz', text: '27800' }, broken]), 27.8);
  assert.equal(hottestOf([broken, { name: 'x', text: 'N/A' }]), undefined);
});

test('reports the charge and mains state of a laptop', () => {
  const battery = { type: 'Battery\n', capacity: '87\n', status: 'Discharging\n' };
  assert.deepEqual(powerOf([battery, { type: 'Mains\n', online: '0\n' }]), {
    battery: 87,
    mains: false,
  });
  assert.deepEqual(powerOf([{ ...battery, status: 'Charging' }]), { battery: 87, mains: true });
});

// The values are those of the kernel's Documentation/ABI/testing/sysfs-class-power.
test('a programmable USB supply is mains power, and an unreadable file is not', () => {
  const battery = { type: 'Battery\n', capacity: '87\n' };
  const usb = { type: 'USB\n', online: '2\n' };
  assert.equal(powerOf([{ ...battery, status: 'Discharging\n' }, usb]).mains, true);
  assert.equal(powerOf([battery, { type: 'Mains\n', online: '0\n' }]).mains, false);
  assert.equal(powerOf([battery, { type: 'Mains\n' }]).mains, undefined);
});

test('ignores the battery of a peripheral', () => {
  const mouse = { type: 'Battery', capacity: '5', status: 'Discharging', scope: 'Device' };
  assert.deepEqual(powerOf([mouse]), {});
});

test('a machine without a battery reports no power state', () => {
  const port = { type: 'USB\n', online: '0\n' };
  const adapter = { type: 'Mains\n', online: '0\n' };
  const emptyBay = { type: 'Battery\n', present: '0\n', status: 'Unknown\n', capacity: '0\n' };
  for (const supplies of [[port], [adapter], [port, adapter, emptyBay]]) {
    assert.deepEqual(powerOf(supplies), {});
  }
});

test('two batteries are weighted by capacity', () => {
  const adapter = { type: 'Mains', online: '0' };
  const inner = { type: 'Battery', capacity: '100', status: 'Unknown', full: '20000000' };
  const outer = { type: 'Battery', capacity: '5', status: 'Discharging', full: '60000000' };
  assert.deepEqual(powerOf([adapter, inner, outer]), { battery: 29, mains: false });
  const { full: _, ...unknown } = outer;
  assert.equal(powerOf([inner, unknown]).battery, 53);
});

test('parses the Termux battery status and ignores invalid input', () => {
  const text = '{"health":"GOOD","percentage":64,"plugged":"UNPLUGGED","status":"DISCHARGING"}';
  assert.deepEqual(parseTermuxBattery(text), { battery: 64, mains: false });
  assert.deepEqual(['', 'null', '[]', '{"percentage":"x"}'].map(parseTermuxBattery), [
    {},
    {},
    {},
    {},
  ]);
});
