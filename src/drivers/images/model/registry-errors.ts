import { MusterError } from '../../../lib/errors.ts';
import { type ImageReference, registryName, wholeName } from './reference.ts';

/** Why a registry does not give an image: the same words, whoever has asked it. */

export function noSuchImage(reference: ImageReference, details: string): MusterError {
  // Most do not tell strangers what there is.
  return new MusterError('NOT_FOUND', `there is no image ${wholeName(reference)}`, {
    details,
    suggestion: 'check its name; if it is private, log in on that node: docker login',
  });
}

export function busyRegistry(
  reference: ImageReference,
  details: string,
  isForStrangers: boolean,
): MusterError {
  return new MusterError('UNAVAILABLE', `the registry ${registryName(reference)} is busy`, {
    details,
    suggestion: isForStrangers ? 'log in on that node: docker login' : 'try again later',
  });
}

/** @param host which did not answer: also one that the registry has sent on to */
export function unreachableRegistry(host: string, details: string, cause?: unknown): MusterError {
  return new MusterError('UNAVAILABLE', `the registry ${host} cannot be reached`, {
    details,
    suggestion: 'without the internet, use a file: muster run --image ./image.tar',
    cause,
  });
}

/** What engines print when they do not get an image: whole addresses, and each layer of their own code. */
const isMissing =
  /manifest unknown|name unknown|not found|denied|unauthorized|no basic auth|: 40[134]\b/i;
const isBusy = /toomanyrequests|rate limit|: (?:429|5\d\d)\b/i;
const isSilent = /dial (?:tcp|udp)|pinging|Client\.Timeout|deadline exceeded|x509|tls: |EOF/;

/** What Docker or Podman said when it could not fetch an image, in our words; null: it is something else. */
export function pullProblem(reference: ImageReference, said: string): MusterError | null {
  const line = said.trimEnd().split('\n').at(-1) ?? '';
  // Each layer puts its words before those of the one below.
  const last = (line.split(': ').at(-1) ?? '').replace(/[.,]$/, '');
  const strangersWait = /toomanyrequests|rate limit/i.test(line);
  if (isBusy.test(line)) return busyRegistry(reference, last, strangersWait);
  if (isMissing.test(line)) return noSuchImage(reference, `its registry says: ${last}`);
  if (isSilent.test(line)) return unreachableRegistry(registryName(reference), last);
  return null;
}
