/** Tests `GossipProbe` against real Serf nodes on loopback. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { after, before, describe, it } from 'node:test';
import { until } from '../../../../../tests/support/until.ts';
import { freePort } from '../../../../execution/network/free-port.ts';
import { UdpSocket } from '../../../../lib/net/udp-socket.ts';
import { createSystemClock } from '../../../../lib/system/clock.ts';
import { createSystemRandom } from '../../../../lib/system/random.ts';
import { createKeyRing, createNonceSource } from '../cipher.ts';
import { doctorQuery, parseDoctorQuery } from '../model/doctor-query.ts';
import { type ClusterNode, startNode } from '../testing.ts';
import { GossipProbe, type ProbeResult, type ProbeTarget } from './gossip-probe.ts';

const nodeId = 'a'.repeat(32);
const [localHost, otherHost] = ['127.0.3.10', '127.0.3.11'] as const;
const gossipPort = await freePort(localHost);
const probePort = await freePort(localHost);
const key = randomBytes(32).toString('base64');
const target = { name: 'other', address: { host: otherHost, port: gossipPort } };

function newProbe(keys: readonly string[], localPort: number | null): GossipProbe {
  return new GossipProbe({
    datagrams: new UdpSocket({ host: localHost, port: probePort }),
    wire: {
      label: new Uint8Array(0),
      keyRing: createKeyRing(keys),
      encryptionVersion: 1,
      compress: false,
      makeNonce: createNonceSource(),
    },
    clock: createSystemClock(),
    random: createSystemRandom(),
    self: {
      name: 'own',
      nodeId,
      address: { host: localHost, port: probePort },
      gossipPort: localPort,
    },
    queryTime: 1,
    responseTimeoutMs: 1000,
  });
}

/** Repeats the probe until the result matches, because responses can be late on a busy machine. */
function probeUntil(
  isExpected: (other: ProbeResult) => boolean,
  localPort: number | null,
  targets: readonly ProbeTarget[] = [target],
): Promise<ReadonlyMap<string, ProbeResult>> {
  return until('the other member responds', async () => {
    const found = await newProbe([key], localPort).probe(targets);
    const other = found.get('other');
    return other !== undefined && isExpected(other) && found;
  });
}

describe('GossipProbe', () => {
  const nodes: ClusterNode[] = [];
  let largestBytes = 0;

  before(async () => {
    for (const [name, host] of [
      ['own', localHost],
      ['other', otherHost],
    ] as const) {
      const responseTo = (payload: Uint8Array) => {
        largestBytes = Math.max(largestBytes, payload.length);
        return parseDoctorQuery(payload) === nodeId ? 'multicast' : 'none';
      };
      const node = await startNode({
        name,
        host,
        port: gossipPort,
        keys: [key],
        on: {
          query: (query) => {
            assert.equal(query.name, doctorQuery);
            query.respond(responseTo(query.payload));
          },
        },
      });
      nodes.push(node);
    }
  });
  after(() => Promise.all(nodes.map((node) => node.stop())));

  it('a healthy member passes all checks and reaches the local node', async () => {
    const isComplete = ({
      respondsToLargeProbe,
      canReachLocalPort,
      outboundBeacons,
    }: ProbeResult) =>
      respondsToLargeProbe && canReachLocalPort !== null && outboundBeacons !== null;
    const found = await probeUntil(isComplete, gossipPort);
    assert.deepEqual(found.get('other'), {
      probeResponse: 'directly',
      respondsToLargeProbe: true,
      canReachLocalPort: true,
      outboundBeacons: 'multicast',
    });
    assert.ok(largestBytes > 1000);
  });

  it('reports that a member cannot reach the local node', async () => {
    const found = await probeUntil(
      ({ canReachLocalPort }) => canReachLocalPort !== null,
      gossipPort + 1,
    );
    assert.equal(found.get('other')?.canReachLocalPort, false);
  });

  it('reports no response for a wrong key or an absent member', async () => {
    const other = randomBytes(32).toString('base64');
    const wrongKey = await newProbe([other], null).probe([target]);
    assert.equal(wrongKey.get('other')?.probeResponse, 'no');
    const absent = { name: 'nobody', address: { host: '127.0.3.12', port: gossipPort } };
    const respondsDirectly = ({ probeResponse: answers }: ProbeResult) => answers === 'directly';
    const found = await probeUntil(respondsDirectly, null, [absent, target]);
    assert.equal(found.get('nobody')?.probeResponse, 'no');
  });

  it('returns no results for no targets', async () => {
    assert.equal((await newProbe([key], null).probe([])).size, 0);
  });
});
