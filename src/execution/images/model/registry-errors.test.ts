/** Tests for classifying the pull errors of Docker and Podman. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseImageName } from '../../../domain/runtimes/image-reference.ts';
import { parsePullError } from './registry-errors.ts';

test('engine pull errors are converted to Muster errors', () => {
  const hub =
    'Get "https://registry-1.docker.io/v2/": dial tcp: lookup registry-1.docker.io on 10.0.0.1:53';
  const podman =
    'Trying to pull docker.io/library/nope:1...\nError: initializing source docker://nope:1';
  const cases = [
    // Docker 20.10 and 28
    [
      `${hub}: dial udp 10.0.0.1:53: connect: network is unreachable`,
      'the registry docker.io cannot be reached',
      'network is unreachable',
    ],
    [
      'manifest for nope:1 not found: manifest unknown: manifest unknown',
      'image not found: docker.io/library/nope:1',
      'registry error: manifest unknown',
    ],
    [
      "pull access denied for nope, repository does not exist or may require 'docker login': denied: requested access to the resource is denied",
      'image not found: docker.io/library/nope:1',
      'registry error: requested access to the resource is denied',
    ],
    [
      'toomanyrequests: You have reached your pull rate limit.',
      'the registry docker.io is busy',
      'You have reached your pull rate limit',
    ],
    [
      'received unexpected HTTP status: 503 Service Unavailable',
      'the registry docker.io is busy',
      '503 Service Unavailable',
    ],
    // Podman 4.3
    [
      `${podman}: pinging container registry registry-1.docker.io: ${hub}: connect: network is unreachable`,
      'the registry docker.io cannot be reached',
      'network is unreachable',
    ],
    [
      `${podman}: reading manifest 1 in docker.io/library/nope: manifest unknown: manifest unknown\n`,
      'image not found: docker.io/library/nope:1',
      'registry error: manifest unknown',
    ],
  ] as const;
  const reference = parseImageName('nope:1');
  assert.ok(reference);
  for (const [output, message, details] of cases) {
    const problem = parsePullError(reference, output);
    assert.deepEqual([problem?.message, problem?.details], [message, details]);
  }
  assert.equal(
    parsePullError(reference, 'write /var/lib/docker/tmp: no space left on device'),
    null,
  );
});
