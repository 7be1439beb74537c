/**
 * Builds a complete release, and installs and runs its artefacts in a new Debian 12 container.
 *
 * To test an existing release, set MUSTER_TEST_RELEASE to its directory.
 */

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { existsSync, realpathSync } from 'node:fs';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { promisify } from 'node:util';
import { verifyExecutable } from '../../../src/cluster/install/signed-file.ts';
import { executableFileName, type Platform, platforms } from '../../../src/lib/executable.ts';
import { releaseVersion as version } from '../../../src/lib/version.ts';
import { Household } from '../../machines/support/household.ts';
import { readmeBlocks, startReadmeSession } from '../../machines/support/readme.ts';
import { systemPath } from '../../setup/system-packages.js';
import { until } from '../../support/until.ts';
import { addProcessPrng, copyForWine } from './support/wine.ts';

const root = join(import.meta.dirname, '..', '..', '..');
const directory = await mkdtemp(join(tmpdir(), 'muster-release-test-'));
const release = process.env['MUSTER_TEST_RELEASE'] ?? join(directory, 'release');
const base = `localhost/muster-test-base-${process.pid}`;
const image = `docker.io/library/muster:${version}`;
const deb = (architecture: string) => `muster_${version.replaceAll('-', '~')}_${architecture}.deb`;
const slow = { timeout: 900_000 };

/** Runs a shell script in the test's directory, and returns its standard output. */
async function shell(script: string, variables = {}): Promise<string> {
  const env = { ...process.env, PATH: systemPath(), RELEASE: release, ROOT: root, ...variables };
  const options = { cwd: directory, env, maxBuffer: 64 << 20 };
  return (await promisify(execFile)('sh', ['-ec', script], options)).stdout;
}

const podmanRun = 'podman run --network none --ulimit nofile=4096 --ulimit nproc=4096';

/** Runs a script in a new container without a network. The release is in /release. */
function inContainer(script: string, options = ''): Promise<string> {
  const mounts = '-v "$RELEASE:/release:ro" -v "$PWD:/test:ro"';
  return shell(`${podmanRun} --rm ${mounts} ${options} ${base} sh -ec "$SCRIPT"`, {
    SCRIPT: script,
  });
}

/** Starts a node, runs a task on it and stops it. The output contains the line `task-42`. */
const runTask = `muster up --detach --bind 127.0.0.1 >&2
  muster run -- sh -c 'echo task-$((6 * 7))'
  muster down >&2`;

before(async () => {
  const sources = ['/etc/apt/sources.list.d/debian.sources', '/etc/apt/sources.list'];
  await shell(`mmdebstrap --quiet --variant=apt --include=python3,libatomic1 bookworm base.tar \
    ${sources.find((path) => existsSync(path)) ?? ''}
    podman import --quiet base.tar ${base}
    rm base.tar`);
  if (process.env['MUSTER_TEST_RELEASE'] === undefined) {
    await shell(`openssl genpkey -algorithm ed25519 -out key.pem
      packages="$PWD/packages" key="$PWD/key.pem"
      cd "$ROOT"
      npm run release -- --unsigned --output "$packages" --artefact wheel --artefact chart
      MUSTER_SIGNING_KEY_FILE="$key" npm run release -- --output "$RELEASE" --base-image ${base} \
        --include "$packages" --artefact archive --artefact deb --artefact image --artefact npm --artefact sbom`);
  }
}, slow);

after(async () => {
  await shell(`podman rmi --force ${base}`);
  await rm(directory, { recursive: true, force: true });
}, slow);

test('the documented commands verify the signature and the checksums', slow, async () => {
  const guide = await readFile(join(root, 'docs/getting-started/install.md'), 'utf8');
  const [commands] = /^openssl pkeyutl .*\nsha256sum .*$/m.exec(guide) ?? [];
  const output = await shell(`cd "$RELEASE"\n${commands}`);
  assert.match(output, /Signature Verified Successfully/);
  assert.ok(output.includes(`${deb('amd64')}: OK`), output);
  // An attacker replaces a file and its checksum, but cannot sign the checksums.
  const forged = `mkdir forged; cd forged; cp "$RELEASE/release-key.pem" "$RELEASE/SHA256SUMS.sig" .
    echo forged >${deb('amd64')}; sha256sum *.deb >SHA256SUMS
    set +e`;
  await assert.rejects(shell(`${forged}\n${commands}`), {
    stdout: 'Signature Verification Failure\n',
  });
});

const formats: Readonly<Record<Platform, RegExp>> = {
  'linux-x64': /ELF 64-bit.*x86-64.*ld-linux/,
  'linux-arm64': /ELF 64-bit.*aarch64.*ld-linux/,
  'linux-x64-musl': /ELF 64-bit.*x86-64.*ld-musl/,
  'linux-arm64-musl': /ELF 64-bit.*aarch64.*ld-musl/,
  'android-arm64': /ELF 64-bit.*aarch64.*linker64/,
  'windows-x64': /PE32\+ executable.*x86-64/,
  'darwin-arm64': /Mach-O 64-bit arm64/,
  'darwin-x64': /Mach-O 64-bit x86_64/,
};
const unpack = (platform: Platform) => `tar -xzf "$RELEASE/muster-${version}-${platform}.tar.gz"`;

for (const platform of platforms) {
  test(`the ${platform} executable has its format and a valid signature`, slow, async () => {
    const name = executableFileName(platform);
    assert.match(await shell(`${unpack(platform)}; file ${name}`), formats[platform]);
    const key = await shell(`openssl pkey -pubin -in "$RELEASE/release-key.pem" -outform DER |
      tail -c 32 | basenc --base64url | tr -d '=\n'`);
    await verifyExecutable(join(directory, name), { key: `ed25519:${key}`, platform });
    await rm(join(directory, name));
  });
}

test('the linux-x64 executable runs a task', slow, async () => {
  const output = await inContainer(`RELEASE=/release; ${unpack('linux-x64')}
    install muster-linux-x64 /usr/local/bin/muster
    ${runTask}`);
  assert.match(output, /^task-42$/m);
});

test('the Windows executable runs under Wine', slow, async () => {
  const wine = (command: string) =>
    shell(`export WINEPREFIX="$PWD/wine" WINEDEBUG=-all WINEDLLOVERRIDES='mscoree,mshtml=;winedbg.exe=d'
    trap 'wineserver -k || true; wineserver -w' EXIT
    wine ${command} >wine.out 2>&1 <LICENSE || cat wine.out >&2
    cat wine.out`);
  await shell(unpack('windows-x64'));
  await wine('winecfg -v win10');
  await addProcessPrng(join(directory, 'wine'));
  await copyForWine(join(directory, 'muster-windows-x64.exe'), join(directory, 'muster.exe'));
  const output = await wine('muster.exe --version');
  assert.ok(output.includes(version), output);
});

test('the Debian package has no lintian errors', slow, async () => {
  const output = await shell(`lintian --fail-on error "$RELEASE/${deb('amd64')}" >&2; echo passed`);
  assert.equal(output, 'passed\n');
  const architecture = await shell(`dpkg-deb --field "$RELEASE/${deb('arm64')}" Architecture`);
  assert.equal(architecture, 'arm64\n');
});

test('the Debian package installs, upgrades, and is purged without its data', slow, async () => {
  const output = await inContainer(`dpkg-deb --raw-extract /release/${deb('amd64')} old
    sed -i 's/^Version: .*/Version: 0.0.1/' old/DEBIAN/control
    dpkg-deb -Znone --build old old.deb
    apt-get install -y ./old.deb
    muster up --detach --bind 127.0.0.1
    mkdir -p /etc/systemd/system
    muster daemon install --print >/etc/systemd/system/muster.service
    apt-get install -y /release/${deb('amd64')}
    muster status
    muster down
    ${runTask}
    MUSTER_HOME=/var/lib/muster muster uninstall --yes --force 2>&1
    test ! -e /etc/systemd/system/muster.service
    muster daemon install --print >/etc/systemd/system/muster.service
    muster signing-key pin ed25519:${'A'.repeat(43)}
    apt-get purge -y muster
    ls -d /usr/bin/muster* /usr/share/doc/muster /etc/systemd/system/muster.service \
      /var/lib/muster/store.sqlite 2>/dev/null | sed 's/^/remaining: /'`);
  assert.match(output, /remove it with: sudo apt purge muster/);
  assert.match(output, /Unpacking muster \(.*\) over \(0\.0\.1\)/);
  assert.match(output, /^task-42$/m);
  assert.deepEqual(output.match(/^remaining: .*/gm), ['remaining: /var/lib/muster/store.sqlite']);
});

for (const [file, install] of [
  [deb('amd64'), 'sudo apt install --yes ./*.deb'],
  [
    `muster-${version}-linux-x64.tar.gz`,
    'tar -xzf ./*.tar.gz; sudo install muster-linux-x64 /usr/local/bin/muster',
  ],
] as const) {
  test(`${file} installs on a bare machine, and runs the README`, slow, async (t) => {
    const household = new Household();
    t.after(() => household.remove());
    const downloads = [join(release, file), join(root, 'examples')];
    const session = await startReadmeSession(household, { downloads });
    await session.anna.run(`cd muster; ${install}`);
    // Without a clone, the setup takes the place of `npm start`.
    const [quickStart = '', setup = '', ...rest] = readmeBlocks;
    for (const block of [setup, quickStart.replace(/^npm start.*/, ''), ...rest])
      await session.follow(block.replaceAll('./muster', 'muster'));
    await session.assertEffects();
  });
}

test('the container image passes its health check and runs a task', slow, async () => {
  const name = `muster-release-test-${process.pid}`;
  await shell(`gzip -dc "$RELEASE/muster-${version}-linux-x64-image.tar.gz" | podman load`);
  try {
    await shell(`${podmanRun} --detach --name ${name} --read-only --cap-drop ALL \
      --env MUSTER_BIND=127.0.0.1 ${image}`);
    await until('the container is healthy', async () =>
      (await shell(`podman healthcheck run ${name} && echo passed; true`)).includes('passed'),
    );
    assert.match(await shell(`podman exec ${name} muster run -- id -un`), /^muster$/m);
  } finally {
    await shell(`podman rm --force --ignore --volumes ${name}; podman rmi ${image}`);
  }
});

test('the npm package runs a task', slow, async () => {
  await shell(`npm install --global --prefix "$PWD/npm" "$RELEASE/musterd-${version}.tgz"`);
  const node = realpathSync((await shell('node -p process.execPath')).trim());
  const output = await inContainer(
    `cp -a /test/npm/. /usr/local\n${runTask}`,
    `-v ${node}:/usr/bin/node:ro`,
  );
  assert.match(output, /^task-42$/m);
});

test('the wheel installs with its dependencies and can be imported', slow, async () => {
  await shell('python3 -m pip install --target python "$RELEASE"/muster_client-*.whl');
  const program = 'import cloudpickle, ether, muster; print(muster.__file__)';
  const output = await inContainer(`PYTHONPATH=/test/python python3 -c '${program}'`);
  assert.equal(output, '/test/python/muster/__init__.py\n');
});

test('the packaged Helm chart has the version of the release', async () => {
  const chart = await shell(`helm show chart "$RELEASE/muster-${version}.tgz"`);
  assert.ok(chart.includes(`\nappVersion: ${version}\n`), chart);
});

test('the SBOM lists the runtime and the bundled libraries, and no build tool', async () => {
  const sbom = JSON.parse(await readFile(join(release, `muster-${version}.cdx.json`), 'utf8'));
  const components: readonly { name: string }[] = sbom.components;
  const names = new Set(components.map(({ name }) => name));
  for (const name of ['@oven/bun-linux-x64', '@oven/bun-windows-x64', 'fastify', 'preact'])
    assert.ok(names.has(name), name);
  assert.ok(!names.has('typescript'));
});

test('the Rust crate builds from its package', slow, async () => {
  await shell(`cp -r "$ROOT/clients/rust" crate; cd crate
    cargo package --offline --allow-dirty`);
});

test('the Go module builds under a public module path', slow, async () => {
  await shell(`mkdir public; cd public
    tar -C "$ROOT" -c package.json clients tests/e2e/clients tools/release tools/set-repository.ts | tar -x
    ${process.execPath} tools/set-repository.ts https://example.org/owner/muster
    cd clients/go
    go build example.org/owner/muster/clients/go/...`);
});
