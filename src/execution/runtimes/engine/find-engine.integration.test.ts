/** Tests what the search for a container engine reports. */
import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { Engine, findEngine, findNetwork } from './engine.ts';

test('only the error of an installed engine is reported', async (t) => {
  const PATH = await mkdtemp(join(tmpdir(), 'muster-engine-'));
  t.after(() => rm(PATH, { recursive: true }));
  assert.equal(await findEngine({ PATH }, PATH), null);
  await writeFile(join(PATH, 'podman'), '#!/bin/sh\necho no runtime >&2; exit 1', { mode: 0o755 });
  assert.equal(await findEngine({ PATH }, PATH), 'podman: no runtime');
});

async function programs(t: TestContext, scripts: Readonly<Record<string, string>>) {
  const directory = await mkdtemp(join(tmpdir(), 'muster-engine-'));
  t.after(() => rm(directory, { recursive: true }));
  for (const [name, script] of Object.entries(scripts))
    await writeFile(join(directory, name), `#!/bin/sh\n${script}`, { mode: 0o755 });
  return directory;
}

test('the docker of the package podman-docker is not taken for Docker', async (t) => {
  // As in Podman's docker/docker.in. Only Podman's `info` has the version of Buildah.
  const PATH = await programs(t, {
    docker: 'exec podman "$@"',
    podman: 'case $* in *BuildahVersion*) echo 1.42.0 ;; esac',
  });
  const found = await findEngine({ PATH }, PATH);
  assert.equal(found instanceof Engine && found.program, 'podman');
});

test('a Podman without support for slirp4netns is not advised to install it', async (t) => {
  // Podman 6 has no such field in libpod/define/info.go.
  const PATH = await programs(t, { podman: 'echo "Error: template: info" >&2; exit 125' });
  const { problem } = await findNetwork(new Engine('podman', { PATH }));
  assert.match(problem ?? '', /this Podman does not support slirp4netns$/);
});
