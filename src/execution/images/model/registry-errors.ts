/**
 * Errors for failed image pulls, worded the same for Muster's registry client, Docker and Podman.
 */

import {
  canonicalImageName,
  type ImageReference,
  registryName,
} from '../../../domain/runtimes/image-reference.ts';
import { MusterError } from '../../../lib/errors.ts';

/** @param needsLogin Whether the registry has denied access, as opposed to reporting an unknown name. */
export function noSuchImage(
  reference: ImageReference,
  details: string,
  needsLogin: boolean,
  credentialHelper?: string,
): MusterError {
  const secret = `add --secret NAME=registry:${registryName(reference)}`;
  const login = credentialHelper ? secret : `run docker login on that node, or ${secret}`;
  // The reason of a failed task has the details, but no suggestion.
  const unused = credentialHelper
    ? `; the node's docker login is in the credential helper ${credentialHelper}, which Muster does not run, so ${secret}`
    : '';
  // Most registries do not distinguish a missing image from a private one for anonymous clients.
  return new MusterError('NOT_FOUND', `image not found: ${canonicalImageName(reference)}`, {
    reason: { code: needsLogin ? 'registry_login' : 'image_not_found' },
    details: details + unused,
    suggestion: needsLogin
      ? `check the name; if it is right, the registry requires a login: ${login}`
      : `check the name; if the image is private, ${login}`,
  });
}

export function busyRegistry(
  reference: ImageReference,
  details: string,
  isRateLimited: boolean,
): MusterError {
  return new MusterError('UNAVAILABLE', `the registry ${registryName(reference)} is busy`, {
    details,
    suggestion: isRateLimited
      ? 'rate limit reached; try again later, or run docker login on the node that pulls the image'
      : 'try again later',
  });
}

/** @param host The host that did not respond, which may be a redirect target. */
export function unreachableRegistry(host: string, details: string, cause?: unknown): MusterError {
  return new MusterError('UNAVAILABLE', `the registry ${host} cannot be reached`, {
    details,
    suggestion: /certificate|x509|tls|ssl|HTTP response|EPROTO/i.test(details)
      ? `add the registry's CA to the node's system; if it has no TLS, add ${host} to worker.insecure_registries`
      : 'without internet access, use an archive: muster run --image ./image.tar',
    cause,
  });
}

/** Patterns in engines' pull errors, which contain full URLs and a chain of wrapped messages. */
const isMissing = /manifest unknown|name unknown|not found|: 404\b/i;
const isDenied = /denied|unauthorized|no basic auth|: 40[13]\b/i;
const isBusy = /toomanyrequests|rate limit|: (?:429|5\d\d)\b/i;
const isUnreachable = /dial (?:tcp|udp)|pinging|Client\.Timeout|deadline exceeded|x509|tls: |EOF/;

/** Converts a Docker or Podman pull error to a Muster error. Null if it is not recognised. */
export function parsePullError(reference: ImageReference, output: string): MusterError | null {
  const line = output.trimEnd().split('\n').at(-1) ?? '';
  // Each wrapper prepends its own context, so the root cause comes last.
  const last = (line.split(': ').at(-1) ?? '').replace(/[.,]$/, '');
  const isRateLimited = /toomanyrequests|rate limit/i.test(line);
  if (isBusy.test(line)) return busyRegistry(reference, last, isRateLimited);
  if (isMissing.test(line) || isDenied.test(line))
    return noSuchImage(reference, `registry error: ${last}`, isDenied.test(line));
  if (isUnreachable.test(line)) return unreachableRegistry(registryName(reference), last);
  return null;
}
