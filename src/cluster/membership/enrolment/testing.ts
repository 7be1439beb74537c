/**
 * Test fixtures for enrolment: a manual clock, node identities, a controller and an in-process join
 * client.
 */

import { generateKeyPairSync, randomBytes } from 'node:crypto';
import type { NodeIdentity } from '../../../domain/cluster/credentials.ts';
import {
  type JoinAnswer,
  JoinByApproval,
  JoinByCode,
  JoinPoll,
  JoinReveal,
} from '../../../domain/cluster/join-messages.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { LanProbe } from '../../../lib/ports/network.ts';
import type { RandomSource } from '../../../lib/ports/random.ts';
import { matches } from '../../../lib/validate.ts';
import type { JoinClient } from '../../../platform/link/ports.ts';
import { commitWith } from '../../../platform/store/controller/collection.ts';
import {
  createMemoryStore,
  type MemoryStore,
} from '../../../platform/store/testing/memory-store.ts';
import { loadIdentity } from '../identity/identity-directory.ts';
import type { Authority, AuthorityFiles, SigningAuthority } from '../identity/ports.ts';
import { createAuthority, openAuthority } from '../pki/x509/authority.ts';
import { createCertificateRequest } from '../pki/x509/certificate-request.ts';
import type { DialBack } from './controller/admission.ts';
import { createCluster, readCluster } from './controller/create-cluster.ts';
import { Enrolment } from './controller/enrolment.ts';
import type { Applicant } from './node.ts';

/** A clock that advances only when the test calls `advance`. */
export class ManualClock implements Clock {
  #nowMs = 0;
  /** Offset added to the wall clock. */
  wallOffsetMs = 0;
  readonly #startMs = Date.now();
  #timers: { readonly atMs: number; readonly callback: () => void }[] = [];

  now(): number {
    return this.#nowMs;
  }

  wallNow(): number {
    return this.#startMs + this.#nowMs + this.wallOffsetMs;
  }

  after(delayMs: number, callback: () => void): () => void {
    const timer = { atMs: this.#nowMs + delayMs, callback };
    this.#timers.push(timer);
    return () => {
      this.#timers = this.#timers.filter((other) => other !== timer);
    };
  }

  get timerCount(): number {
    return this.#timers.length;
  }

  advance(ms: number): void {
    this.#nowMs += ms;
    const due = this.#timers.filter(({ atMs }) => atMs <= this.#nowMs);
    this.#timers = this.#timers.filter(({ atMs }) => atMs > this.#nowMs);
    for (const { callback } of due) callback();
  }
}

export const random: RandomSource = {
  bytes: (count) => randomBytes(count),
  uint32: () => randomBytes(4).readUInt32LE(),
};

export const audit = commitWith({
  kind: 'audit.append',
  audit: {
    at: 0,
    actor: 'local',
    action: 'test',
    subject: 'x',
    source: 'local',
    result: 'ok',
    details: null,
  },
});

const usedPrefixes = new Set<string>();

/** The first four digits of each id differ, because only one node with such a prefix can hold regions. */
export function testIdentity(): NodeIdentity {
  const { privateKey } = generateKeyPairSync('ed25519');
  const identity = loadIdentity(String(privateKey.export({ type: 'pkcs8', format: 'pem' })));
  const prefix = identity.nodeId.slice(0, 4);
  if (usedPrefixes.has(prefix)) return testIdentity();
  usedPrefixes.add(prefix);
  return identity;
}

export function testApplicant(name: string, addresses: readonly string[] = []): Applicant {
  return { identity: testIdentity(), makeRequest: createCertificateRequest, name, addresses };
}

export interface TestController {
  readonly clock: ManualClock;
  readonly store: MemoryStore;
  readonly authority: SigningAuthority;
  readonly enrolment: Enrolment;
  readonly membership: JoinAnswer;
  /** Ids of the nodes that `onChanged` reported as removed. */
  readonly removed: readonly string[];
  /** Simulates a controller restart on the same store. */
  restart(lanProbe?: LanProbe, dialBack?: DialBack, nodesMax?: number): Promise<Enrolment>;
}

/** Creates a one-node cluster on the in-memory store. */
export async function testController(
  store = createMemoryStore(),
  clock = new ManualClock(),
): Promise<TestController> {
  await store.open();
  let files: AuthorityFiles | undefined;
  const wallNow = () => clock.wallNow();
  const authorities: SigningAuthority[] = [];
  const membership = await createCluster(
    {
      store,
      clock,
      random,
      identity: testIdentity(),
      makeRequest: createCertificateRequest,
      async makeAuthority(clusterName, domain) {
        files = await createAuthority({ clusterName, domain, wallNow: clock.wallNow() });
        authorities.push(openAuthority({ ...files, domain, wallNow }));
        return authorities[0] ?? raise();
      },
    },
    {
      name: 'home',
      nodeName: 'First.lan',
      addresses: ['10.0.0.1'],
      link: '10.0.0.1:7947',
      https: '10.0.0.1:7443',
    },
  );
  const authority = authorities[0] ?? raise();
  const cluster = (await readCluster(store)) ?? raise();
  const removed: string[] = [];
  const restart = async (lanProbe?: LanProbe, dialBack?: DialBack, nodesMax?: number) => {
    const enrolment = new Enrolment({
      store,
      clock,
      random,
      authority,
      cluster,
      isService: (name) => name === 'web',
      facts: () => membership,
      dialBack,
      nodesMax,
      ...(lanProbe && { lanProbe }),
      onChanged: (node) => {
        if (node.state === 'removed') removed.push(node.id);
      },
    });
    await enrolment.start();
    return enrolment;
  };
  return {
    clock,
    store,
    authority,
    membership,
    removed,
    restart,
    enrolment: await restart(),
  };
}

function raise(): never {
  throw new Error('createCluster did not create the CA or the cluster record');
}

/**
 * Returns a join client that calls the controller in process. Like the HTTPS server, it validates
 * request bodies, and fails if the node trusts a different CA.
 */
export function testServer(
  controller: { readonly enrolment: Enrolment; readonly authority: Authority },
  source = '10.0.0.9',
): JoinClient {
  const { enrolment, authority } = controller;
  return {
    address: '10.0.0.1:7443',
    fetchCa: async () => authority.certificatePem,
    async send(step, body, caPem) {
      if (caPem !== null && caPem !== authority.certificatePem) {
        throw new MusterError('UNAUTHENTICATED', 'the certificate was issued by a different CA');
      }
      const sent: unknown = JSON.parse(JSON.stringify(body));
      let response: unknown;
      if (step === 'code' && matches(JoinByCode, sent)) {
        response = await enrolment.redeemJoinCode(sent, source);
      } else if (step === 'open' && matches(JoinByApproval, sent)) {
        response = await enrolment.openRequest(sent, source);
      } else if (step === 'reveal' && matches(JoinReveal, sent)) {
        enrolment.reveal(sent);
      } else if (step === 'poll' && matches(JoinPoll, sent)) {
        response = await enrolment.poll(sent);
      } else {
        throw new MusterError('INVALID_ARGUMENT', 'the body has an unknown format');
      }
      return response === undefined ? undefined : JSON.parse(JSON.stringify(response));
    },
  };
}
