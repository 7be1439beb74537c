import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { after, before, describe, it } from 'node:test';
import { until } from '../../../../tests/support/until.ts';
import { freePort } from '../../../drivers/network/free-port.ts';
import { UdpSocket } from '../../../lib/net/udp-socket.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { createSystemRandom } from '../../../lib/system/random.ts';
import { doctorQuery, parseDoctorQuestion } from '../../doctor/model/facts.ts';
import { createKeyRing, createNonceSource } from '../cipher.ts';
import { type ClusterNode, startNode } from '../memberlist.ts';
import { GossipProbe, type ProbeResult, type ProbeTarget } from './gossip-probe.ts';

const nodeId = 'a'.repeat(32);
const [ownHost, otherHost] = ['127.0.3.10', '127.0.3.11'] as const;
const gossipPort = await freePort(ownHost);
const probePort = await freePort(ownHost);
const key = randomBytes(32).toString('base64');
const target = { name: 'other', address: { host: otherHost, port: gossipPort } };

function newProbe(keys: readonly string[], ownPort: number | null): GossipProbe {
  return new GossipProbe({
    datagrams: new UdpSocket({ host: ownHost, port: probePort }),
    wire: {
      label: new Uint8Array(0),
      keyRing: createKeyRing(keys),
      sealVersion: 1,
      compress: false,
      makeNonce: createNonceSource(),
    },
    clock: createSystemClock(),
    random: createSystemRandom(),
    self: {
      name: 'own',
      nodeId,
      address: { host: ownHost, port: probePort },
      gossipPort: ownPort,
    },
    queryTime: 1,
    answerMs: 1000,
  });
}

/** Asks until the other member says what is awaited: on a busy machine, answers may come too late. */
function probeUntil(
  isAwaited: (other: ProbeResult) => boolean,
  ownPort: number | null,
  targets: readonly ProbeTarget[] = [target],
): Promise<ReadonlyMap<string, ProbeResult>> {
  return until('the other member answers', async () => {
    const found = await newProbe([key], ownPort).probe(targets);
    const other = found.get('other');
    return other !== undefined && isAwaited(other) && found;
  });
}

describe('a probe over the datagrams of gossip', () => {
  const nodes: ClusterNode[] = [];
  let largestBytes = 0;

  before(async () => {
    for (const [name, host] of [
      ['own', ownHost],
      ['other', otherHost],
    ] as const) {
      const answer = (payload: Uint8Array) => {
        largestBytes = Math.max(largestBytes, payload.length);
        return parseDoctorQuestion(payload) === nodeId ? 'multicast' : 'none';
      };
      const node = await startNode({
        name,
        host,
        port: gossipPort,
        keys: [key],
        on: {
          query: (query) => {
            assert.equal(query.name, doctorQuery);
            query.respond(answer(query.payload));
          },
        },
      });
      nodes.push(node);
    }
  });
  after(() => Promise.all(nodes.map((node) => node.stop())));

  it('a member that is well answers everything, and reaches our node', async () => {
    const isComplete = ({ answersLarge, reachesUs, hearsUs }: ProbeResult) =>
      answersLarge && reachesUs !== null && hearsUs !== null;
    const found = await probeUntil(isComplete, gossipPort);
    assert.deepEqual(found.get('other'), {
      answers: 'directly',
      answersLarge: true,
      reachesUs: true,
      hearsUs: 'multicast',
    });
    assert.ok(largestBytes > 1000);
  });

  it('a member says so when it does not reach our node', async () => {
    const found = await probeUntil(({ reachesUs }) => reachesUs !== null, gossipPort + 1);
    assert.equal(found.get('other')?.reachesUs, false);
  });

  it('without the key, or with nobody there, nothing answers', async () => {
    const other = randomBytes(32).toString('base64');
    const wrongKey = await newProbe([other], null).probe([target]);
    assert.equal(wrongKey.get('other')?.answers, 'no');
    const nobody = { name: 'nobody', address: { host: '127.0.3.12', port: gossipPort } };
    const isThere = ({ answers }: ProbeResult) => answers === 'directly';
    const found = await probeUntil(isThere, null, [nobody, target]);
    assert.equal(found.get('nobody')?.answers, 'no');
  });

  it('nobody to ask is no question', async () => {
    assert.equal((await newProbe([key], null).probe([])).size, 0);
  });
});
