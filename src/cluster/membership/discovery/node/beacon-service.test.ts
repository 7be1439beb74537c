/** Tests `BeaconService` with an in-memory LAN and a manual clock. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import type { Log } from '../../../../lib/ports/log.ts';
import type { Endpoint, Lan, LanHandlers } from '../../../../lib/ports/network.ts';
import { ManualClock } from '../../enrolment/testing.ts';
import { testBeaconOptions } from '../testing.ts';
import { advertisedAddresses, BeaconService, networkView } from './beacon-service.ts';

/** An in-memory network that delivers each announcement to all services. */
class Wire {
  readonly lans: WireLan[] = [];
}

class WireLan implements Lan {
  readonly interfaces = [{ name: 'eth0', addresses: ['10.0.0.1'], skipped: null, problem: null }];
  readonly unsent = 0;
  announced = 0;
  handlers: LanHandlers | undefined;
  readonly #wire: Wire;
  readonly #endpoint: Endpoint;

  constructor(wire: Wire, host: string) {
    this.#wire = wire;
    this.#endpoint = { host, port: 47_101 };
    wire.lans.push(this);
  }

  async start(handlers: LanHandlers): Promise<void> {
    this.handlers = handlers;
  }

  announce(bytes: Uint8Array): void {
    this.announced += 1;
    for (const lan of this.#wire.lans) lan.handlers?.received(this.#endpoint, true, bytes);
  }

  send({ host }: Endpoint, bytes: Uint8Array): void {
    const to = this.#wire.lans.find((lan) => lan.#endpoint.host === host);
    to?.handlers?.received(this.#endpoint, false, bytes);
  }

  async stop(): Promise<void> {
    this.handlers = undefined;
  }
}

function node(wire: Wire, clock: ManualClock, name: string, host: string) {
  const heard: string[][] = [];
  const warnings: string[] = [];
  const log: Log = { debug() {}, info() {}, warn: (message) => warnings.push(message), error() {} };
  const beacon = testBeaconOptions({ name, address: host, startedAtMs: clock.wallNow() });
  const lan = new WireLan(wire, host);
  const service = new BeaconService({
    beacon,
    lan,
    clock,
    log,
    peers: () => [],
    onNeighboursChanged: (ids) => heard.push([...ids]),
  });
  return { service, lan, heard, warnings, id: beacon.self.nodeId };
}

/** Advances the clock in steps of one second, so that timers fire and are rescheduled. */
function advance(clock: ManualClock, ms: number): void {
  for (let left = ms; left > 0; left -= 1000) clock.advance(1000);
}

test('advertised addresses are ordered IPv4, routable IPv6, link-local', () => {
  const one = { name: 'eth0', skipped: null, problem: null };
  const addresses = ['fe80::1', 'fd00::1', '192.168.1.5'];
  const out = {
    ...one,
    addresses: ['172.17.0.1'],
    skipped: 'the interface is a bridge without a physical NIC',
  };
  assert.deepEqual(advertisedAddresses([out, { ...one, addresses }]), [
    '192.168.1.5',
    'fd00::1',
    'fe80::1',
  ]);
});

describe('BeaconService', () => {
  test('reports when members come online or fall silent', async () => {
    const wire = new Wire();
    const clock = new ManualClock();
    const a = node(wire, clock, 'a', '10.0.0.1');
    const b = node(wire, clock, 'b', '10.0.0.2');
    await a.service.start();
    await b.service.start();
    assert.deepEqual(a.heard, [[b.id]]);
    advance(clock, 60_000);
    assert.deepEqual(a.heard, [[b.id]]);
    assert.equal(networkView(a.service, clock.now()).nodes[0]?.state, 'online');
    await b.service.stop();
    advance(clock, 30_000);
    assert.deepEqual(a.heard, [[b.id], []]);
    assert.equal(networkView(a.service, clock.now()).nodes[0]?.state, 'stale');
    advance(clock, 60_000);
    assert.deepEqual(networkView(a.service, clock.now()).nodes, []);
    await a.service.stop();
  });

  test('announces promptly after an interface change, and never after stopping', async () => {
    const wire = new Wire();
    const clock = new ManualClock();
    const a = node(wire, clock, 'a', '10.0.0.1');
    await a.service.start();
    const { handlers } = a.lan;
    clock.advance(1100);
    const before = a.lan.announced;
    handlers?.changed();
    assert.equal(a.lan.announced, before + 1);
    await a.service.stop();
    handlers?.changed();
    advance(clock, 60_000);
    assert.equal(a.lan.announced, before + 1);
  });

  test('warns once about a machine with the same identity', async () => {
    const wire = new Wire();
    const clock = new ManualClock();
    const a = node(wire, clock, 'a', '10.0.0.1');
    await a.service.start();
    clock.advance(1000);
    const clone = node(wire, clock, 'a', '10.0.0.9');
    await clone.service.start();
    advance(clock, 60_000);
    assert.deepEqual(a.warnings, [
      'duplicate node identity: another machine is using the key of this node',
    ]);
    assert.equal(networkView(a.service, clock.now()).duplicate_address, '10.0.0.9');
    for (const { service } of [a, clone]) await service.stop();
  });
});
