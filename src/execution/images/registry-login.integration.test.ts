/** Tests reading the logins in Docker's config.json, in the forms of docker/cli (cli/config/credentials). */
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { parseImageName } from '../../domain/runtimes/image-reference.ts';
import { noSuchImage } from './model/registry-errors.ts';
import { loginOf } from './registry-login.ts';

const referenceOf = (image: string) => parseImageName(image) ?? assert.fail(image);

test('finds a login, or the credential helper that has it', async (t) => {
  const home = await mkdtemp(join(tmpdir(), 'muster-login-'));
  t.after(() => rm(home, { recursive: true }));
  await mkdir(join(home, '.docker'));
  const config = {
    auths: {
      'https://index.docker.io/v1/': { auth: 'aHVi' },
      'https://quay.io': { auth: 'cXVheQ==' },
      'ghcr.io': {},
    },
    credHelpers: { 'gcr.io': 'gcloud' },
    credsStore: 'desktop',
  };
  await writeFile(join(home, '.docker', 'config.json'), JSON.stringify(config));
  for (const [image, expected] of Object.entries({
    'anna/app': { login: 'aHVi' },
    'quay.io/anna/app': { login: 'cXVheQ==' },
    'ghcr.io/anna/app': { credentialHelper: 'docker-credential-desktop' },
    'gcr.io/anna/app': { credentialHelper: 'docker-credential-gcloud' },
    'quay.io.example.org/anna/app': {},
  }))
    assert.deepEqual(await loginOf(referenceOf(image), home), expected, image);
});

test('the error of a private image names the helper, and does not advise docker login', () => {
  const { details, suggestion } = noSuchImage(
    referenceOf('ghcr.io/a/b'),
    '',
    true,
    'docker-credential-pass',
  );
  assert.match(details ?? '', /docker-credential-pass.*--secret NAME=registry:ghcr\.io$/);
  assert.doesNotMatch(suggestion ?? '', /run docker login/);
});
