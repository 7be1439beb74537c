/**
 * The fuzz targets: Muster's parsers of untrusted input, each with the invariants that it must
 * keep.
 */

import assert from 'node:assert/strict';
import { posix } from 'node:path';
import { BodyReader } from '../../src/apps/gateway/model/body-reader.ts';
import { ClientHelloReader } from '../../src/apps/gateway/model/client-hello.ts';
import { HeadError, readRequest } from '../../src/apps/gateway/model/http1.ts';
import { readMdns } from '../../src/apps/gateway/model/mdns.ts';
import { readQuery, responseTo } from '../../src/apps/gateway/model/project-dns.ts';
import { upstreamRequestHead } from '../../src/apps/gateway/model/upstream-request.ts';
import { SseDecoder } from '../../src/client/sse.ts';
import { formatApiKey, parseApiKey } from '../../src/cluster/accounts/model/api-key.ts';
import {
  gpuQueryFields,
  parseGpuLine,
  parseProcessLine,
} from '../../src/core/nodes/inventory/model/nvidia-smi.ts';
import { demandKey, demandOf } from '../../src/core/scheduler/placement/demand.ts';
import { checkSpec } from '../../src/core/tasks/model/check-spec.ts';
import { linkProtocol } from '../../src/daemon/link-messages.ts';
import { readPeerCertificate } from '../../src/domain/cluster/certificates.ts';
import { decodeJoinCode, encodeJoinCode } from '../../src/domain/cluster/join-code-text.ts';
import { Gpu } from '../../src/domain/nodes/inventory.ts';
import { taskLimits } from '../../src/domain/tasks/limits.ts';
import { TaskSpec } from '../../src/domain/tasks/spec.ts';
import { parseEntry } from '../../src/execution/exec-driver/runner/journal.ts';
import { parseDuration } from '../../src/lib/duration.ts';
import { MusterError } from '../../src/lib/errors.ts';
import { printable } from '../../src/lib/printable.ts';
import { parseSize } from '../../src/lib/size.ts';
import { readTar } from '../../src/lib/tar-reader.ts';
import { matches } from '../../src/lib/validate.ts';
import { loadConfig } from '../../src/platform/config/model/config.ts';
import { decodeLine, encodeLine, LineSplitter } from '../../src/platform/link/model/line-codec.ts';
import { beaconSamples, checkBeacon } from './beacon-target.ts';
import * as corpora from './corpora.ts';
import { checkMemory, memorySamples } from './memory-target.ts';

/** A parser of untrusted bytes. */
export interface Target {
  readonly name: string;
  /** Valid inputs. */
  readonly samples: readonly string[];
  /** Parses the input. Returns whether it was accepted, and throws if an invariant is violated. */
  check(input: Uint8Array): boolean | Promise<boolean>;
}

const text = (input: Uint8Array) => new TextDecoder().decode(input);

/**
 * Returns whether `parse` succeeds. It may only throw a MusterError with a message and one of the
 * codes.
 */
function accepts(codes: readonly string[], parse: () => unknown): boolean {
  try {
    parse();
    return true;
  } catch (error) {
    if (!(error instanceof MusterError) || !codes.includes(error.code)) throw error;
    assert.notEqual(error.message, '');
    return false;
  }
}

function checkLine(input: Uint8Array): boolean {
  const decoded = decodeLine(linkProtocol, text(input));
  if (decoded.ok) {
    const again = decodeLine(linkProtocol, encodeLine(decoded.message).slice(0, -1));
    assert.ok(again.ok);
    assert.deepEqual(again.message, JSON.parse(JSON.stringify(decoded.message)));
    return true;
  }
  assert.ok(decoded.detail.length < 500 && (decoded.messageId ?? '').length <= 128);
  return false;
}

/**
 * Splits the input at offsets derived from its bytes, so that the input alone reproduces a failure.
 */
function splitIntoChunks(input: Uint8Array): Uint8Array[] {
  const slices: Uint8Array[] = [];
  for (let at = 0; at < input.length;) {
    const length = 1 + ((input[at] ?? 0) % 13);
    slices.push(input.subarray(at, at + length));
    at += length;
  }
  return slices;
}

function checkStream(input: Uint8Array): boolean {
  const whole = new LineSplitter(64).push(input);
  const splitter = new LineSplitter(64);
  const lines: string[] = [];
  for (const part of splitIntoChunks(input)) {
    const more = splitter.push(part);
    if (more === null) {
      assert.equal(whole, null);
      return false;
    }
    lines.push(...more);
  }
  assert.deepEqual(lines, whole);
  return true;
}

function checkEvents(input: Uint8Array): boolean {
  const whole = new SseDecoder().push(input);
  const decoder = new SseDecoder();
  assert.deepEqual(
    splitIntoChunks(input).flatMap((part) => decoder.push(part)),
    whole,
  );
  return whole.length > 0;
}

function checkJoinCode(input: Uint8Array): boolean {
  const decoded = decodeJoinCode(text(input));
  if (!decoded.ok) {
    assert.ok(decoded.problem.length < 200);
    return false;
  }
  assert.deepEqual(decodeJoinCode(encodeJoinCode(decoded.value)), decoded);
  return true;
}

function checkApiKey(input: Uint8Array): boolean {
  const parsed = parseApiKey(text(input));
  if (!parsed.ok) {
    assert.ok(parsed.problem.length < 200);
    return false;
  }
  assert.deepEqual(parseApiKey(formatApiKey(parsed.value)), parsed);
  return true;
}

function checkTaskSpec(input: Uint8Array): boolean {
  let value: unknown;
  try {
    value = JSON.parse(text(input));
  } catch {
    return false;
  }
  if (!matches(TaskSpec, value)) return false;
  const fault = checkSpec(value);
  if (fault) {
    assert.ok(['INVALID_ARGUMENT', 'PAYLOAD_TOO_LARGE'].includes(fault.code));
    assert.ok((fault.details ?? '').length < 1000);
    return false;
  }
  const paths = [...(value.inputs ?? []).map(({ path }) => path), ...(value.outputs ?? [])];
  for (const path of paths) {
    assert.ok(
      posix.join('/work', path).startsWith('/work/'),
      `${JSON.stringify(path)} escapes /work`,
    );
    assert.ok(!path.includes('\0'));
  }
  assert.ok(Buffer.byteLength(JSON.stringify(value)) <= taskLimits.specBytesMax);
  const demand = demandOf(value);
  assert.ok(Object.values(demand.resources).every((amount) => Number.isSafeInteger(amount)));
  assert.ok(demandKey(demand).length < 4096);
  return true;
}

function checkConfig(input: Uint8Array): boolean {
  const file = { path: '/etc/muster.toml', text: text(input) };
  return accepts(['INVALID_CONFIG', 'INVALID_ARGUMENT'], () =>
    loadConfig({ flags: {}, env: {}, file }),
  );
}

function checkCertificate(input: Uint8Array): boolean {
  let names: unknown;
  try {
    names = JSON.parse(text(input));
  } catch {
    return false;
  }
  if (typeof names !== 'object' || names === null) return false;
  const { cn, alt, serial } = names as Record<string, unknown>;
  if (typeof cn !== 'string' || typeof alt !== 'string' || typeof serial !== 'string') return false;
  const certificate = {
    subject: { CN: cn, OU: 'daemon' },
    subjectaltname: alt,
    serialNumber: serial,
  };
  // Node's certificates have more fields, but these are the ones that the certificate's owner
  // controls.
  const peer = readPeerCertificate(certificate);
  if (!peer.ok) return false;
  assert.match(peer.value.nodeId, /^[0-9a-f]{32}$/);
  assert.equal(peer.value.nodeId, cn);
  return true;
}

function checkNumber(input: Uint8Array, parse: (input: string) => number): boolean {
  return accepts(['INVALID_ARGUMENT'], () => {
    const value = parse(text(input));
    assert.ok(Number.isSafeInteger(value) && value >= 0);
  });
}

function checkRunnerFiles(input: Uint8Array): boolean {
  const entry = parseEntry(text(input), 'a');
  if (entry?.report) assert.ok(entry.report.status <= 999);
  return entry !== undefined;
}

/** Any accepted line must pass the control link's validation, whatever the GPU driver prints. */
function checkGpuLine(input: Uint8Array): boolean {
  const gpu = parseGpuLine(text(input), gpuQueryFields);
  const process = parseProcessLine(text(input));
  if (gpu) assert.ok(matches(Gpu, gpu), JSON.stringify(gpu));
  if (process) assert.ok(Number.isSafeInteger(process.pid) && (process.memoryBytes ?? 0) >= 0);
  return gpu !== undefined || process !== undefined;
}

function checkPrintable(input: Uint8Array): boolean {
  const shown = printable(text(input));
  assert.doesNotMatch(shown, /[\p{Cc}\p{Bidi_Control}]/u);
  return shown === text(input);
}

/**
 * Guards against request smuggling: the forwarded head must parse as one request with the same
 * framing.
 */
function checkRequest(input: Uint8Array): boolean {
  const request = readRequest(Buffer.from(input).toString('latin1'));
  if (request instanceof HeadError) return false;
  const passed = upstreamRequestHead(request, { address: '10.0.0.1' });
  assert.equal(passed.indexOf('\r\n\r\n'), passed.length - 4);
  const again = readRequest(passed.slice(0, -4));
  assert.ok(!(again instanceof HeadError), passed);
  const { method, target, framing } = request;
  assert.deepEqual(
    { method, target, framing },
    { method: again.method, target: again.target, framing: again.framing },
  );
  return true;
}

function checkChunks(input: Uint8Array): boolean {
  const whole = new BodyReader({ kind: 'chunked' });
  const end = whole.read(input, 0);
  const reader = new BodyReader({ kind: 'chunked' });
  let at = 0;
  for (const part of splitIntoChunks(input)) {
    const read = reader.read(part, 0);
    if (read < 0) {
      assert.equal(end, -1);
      return false;
    }
    at += read;
    if (reader.isDone) break;
  }
  assert.deepEqual([at, reader.isDone], [end, whole.isDone]);
  return whole.isDone;
}

/** A result parsed from a prefix of the input must equal the result for the whole input. */
function checkHello(input: Uint8Array): boolean {
  const bytes = Buffer.from(input);
  const whole = new ClientHelloReader().read(bytes);
  const reader = new ClientHelloReader();
  for (const part of splitIntoChunks(input)) {
    const soFar = reader.read(Buffer.from(part));
    if (soFar === undefined) continue;
    assert.deepEqual(soFar, whole);
    break;
  }
  return Boolean(whole?.host && whole.protocols.length > 0);
}

function checkMdns(input: Uint8Array): boolean {
  const message = readMdns(input);
  return (message?.questions.length ?? 0) > 0;
}

/** A response must fit in a datagram for which the client has not announced a larger size. */
function checkDnsQuery(input: Uint8Array): boolean {
  const query = readQuery(Buffer.from(input));
  const addresses = Array.from({ length: 50 }, () => '10.128.0.1');
  assert.ok(query === undefined || responseTo(query, 0, addresses).length <= 512);
  return query !== undefined;
}

/** The result must not depend on how the input is split into chunks. */
async function checkTar(input: Uint8Array): Promise<boolean> {
  const attempt = async (chunks: readonly Uint8Array[]) => {
    const found: { name: string; type: string; length: number }[] = [];
    try {
      for await (const part of readTar(chunks)) {
        const last = found.at(-1);
        if (!(part instanceof Uint8Array))
          found.push({ name: part.name, type: part.type, length: 0 });
        else if (last) last.length += part.length;
      }
      return found;
    } catch (error) {
      assert.match(String(error), /^Error: /);
      return null;
    }
  };
  const whole = await attempt([input]);
  assert.deepEqual(await attempt(splitIntoChunks(input)), whole);
  return (whole?.length ?? 0) > 0;
}

export const targets: readonly Target[] = [
  { name: 'HTTP request heads', samples: corpora.requests, check: checkRequest },
  { name: 'chunked HTTP bodies', samples: corpora.chunks, check: checkChunks },
  { name: 'TLS ClientHello messages', samples: corpora.hellos, check: checkHello },
  { name: 'multicast DNS', samples: corpora.mdns, check: checkMdns },
  { name: 'DNS queries', samples: corpora.mdns, check: checkDnsQuery },
  { name: 'image archives', samples: corpora.archives, check: checkTar },
  { name: 'control link messages', samples: corpora.lines, check: checkLine },
  { name: 'control link byte streams', samples: corpora.streams, check: checkStream },
  { name: 'beacons', samples: beaconSamples, check: checkBeacon },
  { name: 'join codes', samples: corpora.joinCodes, check: checkJoinCode },
  { name: 'API keys', samples: corpora.apiKeys, check: checkApiKey },
  { name: 'task specs', samples: corpora.specs, check: checkTaskSpec },
  { name: 'muster.toml', samples: corpora.configs, check: checkConfig },
  { name: 'certificate names', samples: corpora.certificates, check: checkCertificate },
  {
    name: 'durations',
    samples: corpora.durations,
    check: (input) => checkNumber(input, parseDuration),
  },
  { name: 'sizes', samples: corpora.sizes, check: (input) => checkNumber(input, parseSize) },
  { name: 'server-sent events', samples: corpora.events, check: checkEvents },
  { name: 'runner status files', samples: corpora.runnerFiles, check: checkRunnerFiles },
  { name: 'nvidia-smi output', samples: corpora.gpuLines, check: checkGpuLine },
  {
    name: 'remote memory frames',
    samples: memorySamples,
    check: (input) => checkMemory(input, splitIntoChunks),
  },
  { name: 'text for display', samples: corpora.texts, check: checkPrintable },
];
