/** Obtains certificates from an ACME certificate authority (RFC 8555), such as Let's Encrypt. */

import { readFile } from 'node:fs/promises';
import { Agent } from 'node:https';
import type { axios as acmeAxios } from 'acme-client';
import { MusterError } from '../../lib/errors.ts';
import { Type } from '../../lib/schema.ts';
import { ProgramError, runProgram } from '../../lib/system/programs.ts';
import { matches } from '../../lib/validate.ts';
import { type Config, commandOf, listOf, textOf } from '../../platform/config/model/config.ts';
import { AcmeBusyError, type AcmeIssuer } from './ports.ts';

const requestTimeoutMs = 30_000;
/** The DNS command must wait until the provider's name servers have the record. */
const dnsCommandTimeoutMs = 5 * 60_000;

/** The body of an error (RFC 8555, 6.7). */
const Problem = Type.Object({ detail: Type.String() });

type Environment = Readonly<Record<string, string | undefined>>;

export interface AcmeOptions {
  readonly directoryUrl: string;
  readonly email: string | undefined;
  /** PEM file with the CA of the ACME server's own certificate, or null for the system's CAs. */
  readonly caFile: string | null;
  /** The program for DNS-01 challenges. If empty, gateways respond to HTTP-01 challenges. */
  readonly dnsCommand: readonly string[];
  /** The daemon's environment. */
  readonly env: Environment;
}

/** Returns null if ACME is turned off. */
export function acmeIssuerOf(config: Config, env: Environment): AcmeIssuer | null {
  if (textOf(config, 'acme.enabled') === 'off') return null;
  return createAcmeIssuer({
    env,
    directoryUrl: textOf(config, 'acme.directory'),
    email: listOf(config, 'acme.email')[0],
    caFile: config['acme.ca_file'].text,
    dnsCommand: commandOf(config, 'acme.dns_command'),
  });
}

export function createAcmeIssuer(options: AcmeOptions): AcmeIssuer {
  const { directoryUrl, email, caFile, dnsCommand } = options;
  const usesDns = dnsCommand.length > 0;
  return {
    directoryUrl,
    usesDns,
    async issue({ domain, accountKeyPem, keyPem }) {
      // Most clusters have no domain, so the library is loaded on first use.
      const acme = await import('acme-client');
      replaceRetries(acme.axios);
      acme.axios.defaults.timeout = requestTimeoutMs;
      acme.axios.defaults.httpsAgent = caFile && new Agent({ ca: await readFile(caFile) });
      const client = new acme.Client({ directoryUrl, accountKey: accountKeyPem, backoffMin: 1000 });
      // For an existing account this is an update, and some servers reject one without a `contact` field.
      const contact = email === undefined ? [] : [`mailto:${email}`];
      await client.createAccount({ termsOfServiceAgreed: true, contact });
      const [, csr] = await acme.crypto.createCsr({ altNames: [domain] }, keyPem);
      const onChallenge = (action: string) => async (_: unknown, __: unknown, value: string) => {
        if (usesDns) await runDnsCommand(options, [action, `_acme-challenge.${domain}.`, value]);
      };
      return await client.auto({
        csr,
        challengePriority: [usesDns ? 'dns-01' : 'http-01'],
        // Many home routers do not let the LAN reach their public address, so a self-check would fail.
        skipChallengeVerification: true,
        challengeCreateFn: onChallenge('present'),
        challengeRemoveFn: onChallenge('cleanup'),
      });
    },
  };
}

/**
 * The library would sleep inside a request for as long as the CA demands, which can be days, and would lose
 * the cause of a network error. The caller schedules the next attempt instead.
 */
function replaceRetries({ interceptors }: typeof acmeAxios): void {
  interceptors.request.clear();
  interceptors.response.clear();
  interceptors.response.use(
    (response) => {
      const { status, headers } = response;
      if (status !== 429 && status < 500) return response;
      const body: unknown = response.data;
      const detail = matches(Problem, body) ? body.detail : `the CA responded with HTTP ${status}`;
      throw new AcmeBusyError(
        detail,
        retryAfterMs(String(headers['retry-after']), String(headers['date'])),
      );
    },
    (error: Error) => {
      throw new AcmeBusyError(`cannot reach the CA: ${error.message}`, 0);
    },
  );
}

/** Parses seconds, or a date after that of the response (RFC 9110, 10.2.3). Returns 0 for any other text. */
function retryAfterMs(text: string, date: string): number {
  return (/^\d+$/.test(text) ? Number(text) * 1000 : Date.parse(text) - Date.parse(date)) || 0;
}

async function runDnsCommand(
  { dnsCommand: [program = '', ...fixed], env: { PATH, HOME } }: AcmeOptions,
  args: readonly string[],
): Promise<void> {
  // Pass no other variables, because the daemon's environment may contain secrets.
  const env = { PATH, HOME };
  const options = { cwd: '/', env, timeoutMs: dnsCommandTimeoutMs };
  try {
    await runProgram(program, [...fixed, ...args], options);
  } catch (error) {
    // The message and the output could contain credentials, and every viewer can read the failure.
    const status =
      error instanceof ProgramError ? (error.output.exitCode ?? error.failure) : 'unknown';
    throw new MusterError('UNAVAILABLE', `acme.dns_command failed with status ${status}`);
  }
}
