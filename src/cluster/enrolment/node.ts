import { createHash, X509Certificate } from 'node:crypto';
import type { NodeDeps } from '../../daemon/node/context.ts';
import { equalBytes, toHex } from '../../lib/bytes.ts';
import { type ErrorCode, MusterError, toMusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { RandomSource } from '../../lib/ports/random.ts';
import type { Static, TSchema } from '../../lib/schema.ts';
import { matches } from '../../lib/validate.ts';
import type { JoinClient } from '../../tasks/ports/controller-client.ts';
import { addressText, splitHostPort } from '../gossip/model/swim/address.ts';
import { validityOf } from '../identity/node/membership.ts';
import type { MakeCertificateRequest, NodeIdentity } from '../identity/ports.ts';
import { isValidAt } from '../pki/model/certificates.ts';
import { approvalDigits, commitmentTo, joinStatement, nonceBytes } from './model/approval.ts';
import {
  caFingerprintBytes,
  decodeJoinCode,
  defaultHttpsPort,
  type JoinCode,
} from './model/join-code.ts';
import {
  JoinAnswer,
  type JoinApplication,
  JoinOffer,
  JoinProgress,
} from './model/join-messages.ts';

export interface Applicant {
  readonly identity: NodeIdentity;
  readonly makeRequest: MakeCertificateRequest;
  /** What this machine calls itself. */
  readonly name: string;
  /** IP addresses of this machine. */
  readonly addresses: readonly string[];
}

/**
 * Joins a cluster by a pasted code, or by the address of a controller and approval there.
 * @param onDigits called when somebody has to compare six digits
 */
export async function joinCluster(
  machine: NodeDeps,
  identity: NodeIdentity,
  codeOrAddress: string,
  onDigits: (digits: string, clusterName: string) => void,
): Promise<JoinAnswer> {
  const { config, clock, random, place, makeRequest, joinClient } = machine;
  const name = config.name.text ?? place.hostName;
  const applicant: Applicant = { identity, makeRequest, name, addresses: place.advertised() };
  if (/^\s*muster1/i.test(codeOrAddress)) {
    const code = decodeJoinCode(codeOrAddress);
    if (!code.ok) {
      throw new MusterError('INVALID_ARGUMENT', code.problem, {
        suggestion: 'copy the whole code again; make a new one with: muster nodes invite',
      });
    }
    return firstThatAnswers(code.value.addresses, (address) =>
      joinByCode(applicant, code.value, joinClient(address)),
    );
  }
  return joinByApproval(applicant, joinClient(serverAddress(codeOrAddress)), {
    clock,
    random,
    onDigits,
  });
}

/** `host`, `host:port` or an IPv6 address, with the default port filled in. */
function serverAddress(text: string): string {
  const trimmed = text
    .trim()
    .replace(/^https:\/\//, '')
    .replace(/\/$/, '');
  if (splitHostPort(trimmed)) return trimmed;
  const withPort = addressText({
    host: trimmed.replace(/^\[|\]$/g, ''),
    port: defaultHttpsPort,
  });
  if (trimmed !== '' && splitHostPort(withPort) && !/[\s/]/.test(trimmed)) return withPort;
  throw new MusterError('INVALID_ARGUMENT', 'this is neither a join code nor an address', {
    details: JSON.stringify(text.slice(0, 80)),
    suggestion: 'give a code that begins with muster1-, or host:port of a node of the cluster',
  });
}

const passing: readonly ErrorCode[] = ['UNAVAILABLE', 'TIMEOUT', 'UNAUTHENTICATED'];

/** A machine has several addresses, and not all of them can be reached from everywhere. */
async function firstThatAnswers<Answer>(
  addresses: readonly string[],
  ask: (address: string) => Promise<Answer>,
): Promise<Answer> {
  let last: MusterError | undefined;
  for (const address of addresses) {
    try {
      return await ask(address);
    } catch (error) {
      const problem = toMusterError(error);
      // Another machine may have the address in this network; the next may be the right one.
      if (!passing.includes(problem.code)) throw problem;
      if (last?.code !== 'UNAUTHENTICATED') last = problem;
    }
  }
  if (last?.code === 'UNAUTHENTICATED') throw last;
  throw new MusterError('UNAVAILABLE', 'no address of the join code answers', {
    details: `${addresses.join(', ')}: ${last?.message ?? 'none given'}`,
    suggestion: 'are both machines on the same network, and is a firewall in between?',
  });
}

/** Each long poll is answered after this at last. */
const pollMs = 25_000;
/** Pause after a poll that did not get through: the request is still open, the network may come back. */
const retryMs = 1000;

/**
 * Joins with a pasted code at one of its addresses. The secret is shown only to the holder of the CA
 * that the code names. Rejects with UNAUTHENTICATED (another cluster answers; the code is not good),
 * and as the door does.
 */
export async function joinByCode(
  applicant: Applicant,
  code: JoinCode,
  door: JoinClient,
): Promise<JoinAnswer> {
  const caPem = await door.fetchCa();
  if (!equalBytes(fingerprintOf(caPem).subarray(0, caFingerprintBytes), code.caFingerprint)) {
    throw new MusterError('UNAUTHENTICATED', 'another cluster answers than the code is for', {
      details: `at ${door.address}`,
      suggestion: 'check the address; is something between the machines?',
    });
  }
  const { application } = await apply(applicant);
  const body = { ...application, code_id: toHex(code.codeId), secret: toHex(code.secret) };
  return checked(JoinAnswer, await door.send('code', body, caPem));
}

interface ApprovalOptions {
  readonly clock: Clock;
  readonly random: RandomSource;
  /** Called once, when the digits are known: a person compares them with those at the controller. */
  onDigits(digits: string, clusterName: string, clockAheadMs: number): void;
}

/**
 * Joins by approval. Resolves when a person has approved; rejects with PERMISSION_DENIED (denied),
 * TIMEOUT (nobody decided), and as the door does.
 */
export async function joinByApproval(
  applicant: Applicant,
  door: JoinClient,
  options: ApprovalOptions,
): Promise<JoinAnswer> {
  const { application, requestDigest } = await apply(applicant);
  const nonce = options.random.bytes(nonceBytes);
  const commitment = toHex(commitmentTo(sha256, nonce));
  const opened = await door.send('open', { ...application, commitment }, null);
  const offer = checked(JoinOffer, opened);
  const own = { request_id: offer.request_id, nonce: toHex(nonce) };
  // From here on only the CA of the offer counts, and the digits tell whether it is the right one.
  await door.send('reveal', own, offer.ca_pem);
  const digits = approvalDigits(sha256, {
    caFingerprint: fingerprintOf(offer.ca_pem),
    identityPublicKey: applicant.identity.publicKey,
    requestDigest,
    nodeNonce: nonce,
    controllerNonce: Buffer.from(offer.nonce, 'hex'),
  });
  options.onDigits(digits, offer.cluster.name, options.clock.wallNow() - offer.time_ms);
  return decision(door, offer, own.nonce, options.clock);
}

/** Asks until a person has decided. */
async function decision(
  door: JoinClient,
  offer: JoinOffer,
  nonce: string,
  clock: Clock,
): Promise<JoinAnswer> {
  const body = { request_id: offer.request_id, nonce, wait_ms: pollMs };
  const deadlineMs = clock.now() + offer.expires_in_ms;
  while (clock.now() < deadlineMs) {
    const answer = await door.send('poll', body, offer.ca_pem).catch(async (error: unknown) => {
      if (!(error instanceof MusterError && error.code === 'UNAVAILABLE')) throw error;
      await new Promise<void>((resolve) => clock.after(retryMs, resolve));
      return { state: 'waiting' };
    });
    const progress = checked(JoinProgress, answer);
    if (progress.state === 'approved') return sameAuthority(progress.answer, offer.ca_pem);
    if (progress.state === 'denied') throw denied(offer.cluster.name);
    if (progress.state === 'expired') break;
  }
  throw new MusterError('TIMEOUT', 'nobody approved this machine in time', {
    suggestion: 'start again, and approve it in the console or with: muster nodes approve',
  });
}

async function apply(
  applicant: Applicant,
): Promise<{ application: JoinApplication; requestDigest: Uint8Array }> {
  const { identity, name, addresses } = applicant;
  const { pem, digest } = await applicant.makeRequest(identity.tlsKeyPem);
  const signature = identity.sign(joinStatement(digest, name, addresses));
  const application = {
    name,
    identity_public_key: Buffer.from(identity.publicKey).toString('base64'),
    certificate_request: pem,
    addresses: [...addresses],
    signature: Buffer.from(signature).toString('base64'),
  };
  return { application, requestDigest: digest };
}

function fingerprintOf(caPem: string): Uint8Array {
  try {
    return sha256(new X509Certificate(caPem).raw);
  } catch (cause) {
    throw notOurs('it sent no certificate of a cluster CA', cause);
  }
}

/** The answer of a machine that is not trusted yet, or may be of another version. */
function checked<Schema extends TSchema>(schema: Schema, answer: unknown): Static<Schema> {
  if (matches(schema, answer)) return answer;
  throw notOurs('its answer has an unknown form');
}

function sameAuthority(answer: JoinAnswer, caPem: string): JoinAnswer {
  if (answer.ca_pem === caPem) return answer;
  throw notOurs('it answered with another CA than the digits were for');
}

function notOurs(details: string, cause?: unknown): MusterError {
  return new MusterError('UNAVAILABLE', 'the machine that answers is no controller of Muster', {
    details,
    suggestion: 'check the address, and that both machines run the same version',
    cause,
  });
}

function denied(clusterName: string): MusterError {
  return new MusterError('PERMISSION_DENIED', `cluster ${clusterName} denied this machine`, {
    suggestion: 'ask the person who runs it',
  });
}

function sha256(data: Uint8Array): Uint8Array {
  return createHash('sha256').update(data).digest();
}

/**
 * A member has no need to join: rejects with CONFLICT. It may come again when its certificate does not hold,
 * since only a link renews that, and when its membership is damaged: the cluster knows it by its identity.
 */
export async function refuseMember(
  membership: Promise<JoinAnswer | undefined>,
  wallNow: number,
): Promise<undefined> {
  const known = await membership.catch((error: unknown) => {
    if (toMusterError(error).code === 'INVALID_CONFIG') return undefined;
    throw error;
  });
  if (!known) return;
  const { cluster, node, certificate_pem: pem } = known;
  if (!node.roles.includes('controller') && !isValidAt(validityOf(pem), wallNow)) return;
  throw new MusterError(
    'CONFLICT',
    `this node is a member of the cluster ${cluster.name} already`,
    {
      details: `as ${node.name}`,
      suggestion: 'start it with `muster up`, or give the new node another MUSTER_HOME',
    },
  );
}
