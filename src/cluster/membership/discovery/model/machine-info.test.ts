/** Tests the hardware information in heartbeats and node descriptors. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type MeasuredMachine, machineDescriptor, machineFacts } from './descriptor.ts';

const measured: MeasuredMachine = {
  machine: {
    os: { id: 'debian', name: 'Debian 12' },
    kernel: '6.1',
    cpu: { model: 'x', sockets: 1, cores: 4, threads: 8 },
    memory_bytes: 1,
    swap_bytes: 0,
    disks: [],
    interfaces: [
      { name: 'wlan0', kind: 'wireless', is_up: true, is_default: false, addresses: [] },
      {
        name: 'eth0',
        kind: 'ethernet',
        is_up: true,
        is_default: true,
        addresses: [],
        speed_mbps: 1000,
        speed_max_mbps: 2500,
      },
    ],
    tools: [],
  },
  gpus: [
    {
      id: 0,
      model: 'RTX 4090',
      pcie: { max: '4.0 x 16', current: '1.0 x 4', bottleneck: '3.0 x 4' },
      temperature: 55,
    },
    { id: 1, model: 'Arc' },
  ],
  metrics: {
    network_in_bytes_per_s: 1000,
    network_out_bytes_per_s: 234,
    clock_drift_s: -0.5,
  },
};

test('a heartbeat carries the same hardware fields as CoreLink', () => {
  assert.deepEqual(machineFacts(measured), {
    gpus: [
      { id: 0, model: 'RTX 4090', limit: '3.0 x 4' },
      { id: 1, model: 'Arc', limit: '0.0 x 0' },
    ],
    net_kbps: 9.872,
    link_speed: 1000,
    link_speed_max: 2500,
    ntp_drift: -0.5,
  });
  assert.deepEqual(machineFacts(null).gpus, []);
});

test('a descriptor excludes rapidly changing metrics', () => {
  const descriptor = machineDescriptor(measured);
  const hotter = { ...measured, gpus: measured.gpus.map((gpu) => ({ ...gpu, temperature: 80 })) };
  assert.deepEqual(machineDescriptor(hotter), descriptor);
  assert.deepEqual(descriptor?.['gpus'], [
    { id: 0, model: 'RTX 4090', pcie: { max: '4.0 x 16', bottleneck: '3.0 x 4' } },
    { id: 1, model: 'Arc' },
  ]);
});
