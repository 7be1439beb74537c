/**
 * Follows the README's quick start as an ordinary user on a machine without bubblewrap, where Landlock
 * confines tasks in the version of Ubuntu 24.04. The packages come from a small conda channel on the test
 * LAN.
 */
import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { describe, test } from 'node:test';
import { writeTree } from '../../../src/core/tasks/testing.ts';
import { missingPackages, systemPath } from '../../setup/system-packages.js';
import { until } from '../../support/until.ts';
import { cloneMuster } from '../support/clone.ts';
import type { Running } from '../support/execute.ts';
import type { Machine } from '../support/machine.ts';
import { useTestBed } from '../support/test-bed.ts';

const micromamba = systemPath()
  .split(delimiter)
  .map((directory) => join(directory, 'micromamba'))
  .find(existsSync);
const skip =
  (!micromamba || missingPackages(['python3', 'g++']).length > 0) &&
  'needs micromamba, Python and gcc';

const pool = `
import multiprocessing as mp, os, socket, uuid
if __name__ == '__main__':
    socket.socket(socket.AF_UNIX).bind(f'{os.environ["TMPDIR"]}/{uuid.uuid4()}')
    with mp.get_context('forkserver').Pool(2) as pool: print(pool.map(abs, [-1, -2]), os.environ['TMPDIR'])`;

const saver = `
import signal, socket
def save(*_):
    server = socket.create_server(('127.0.0.1', 0))
    socket.create_connection(server.getsockname())
    print('saved'); raise SystemExit
signal.signal(signal.SIGTERM, save); print('ready'); signal.pause()`;

/** Responds with the client's address. */
const peerServer = `
import http.server, os
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self): self.send_response(200); self.end_headers(); self.wfile.write(self.client_address[0].encode())
http.server.HTTPServer(('127.0.0.1', int(os.environ['PORT'])), Handler).serve_forever()`;

describe('the quick start without root and without bubblewrap', { skip }, () => {
  let laptop: Machine;
  let mirror: Machine;
  let url = '';
  let clone = '';
  let home = '';
  let node: Running;

  function start(script: string, cwd = home, env: Readonly<Record<string, string>> = {}) {
    const user = ['--reuid=65534', '--regid=65534', '--clear-groups'];
    return laptop.start('setpriv', [...user, 'sh', '-c', `PATH=${clone}:$PATH; ${script}`], {
      cwd,
      env: { HOME: home, TMPDIR: home, MUSTER_HOME: join(home, 'muster'), ...env },
      isLongRunning: cwd === clone,
    });
  }
  async function expect(script: string): Promise<string> {
    const { exitCode, stdout, stderr } = await start(script).ended;
    assert.equal(exitCode, 0, `${script}\n${stdout}${stderr}`);
    return stdout.trim();
  }
  async function failureOf(script: string): Promise<string> {
    const { exitCode, stdout, stderr } = await start(script).ended;
    assert.notEqual(exitCode, 0, script);
    assert.equal(stdout, '');
    return stderr;
  }
  async function startNode(env: Readonly<Record<string, string>> = {}): Promise<void> {
    node = start(`exec ${home}/landlock-version 4 npm start`, clone, {
      MUSTER_WORKER_ISOLATION_MAX: 'sandbox',
      ...env,
    });
    await until('the node is up', () => /Stop +Ctrl-C/.test(node.stdout));
  }
  async function stopNode(): Promise<void> {
    node.signal('SIGINT');
    await node.ended;
    await until('no Muster process remains', () => laptop.processes().length === 2);
  }

  useTestBed(async (bed) => {
    clone = join(bed.directory, 'clone');
    home = join(bed.directory, 'user');
    await cloneMuster(clone);
    mirror = await bed.machine('mirror');
    url = `http://${bed.lan.addressOf(mirror)}:8000`;
    const script = join(import.meta.dirname, '../tasks/conda-mirror.py');
    mirror.start('python3', [script, mirror.directory, `${micromamba}`], { isLongRunning: true });
    await until('the mirror responds', () => mirror.expect('curl', '-sI', '--noproxy', '*', url));
    writeTree(home, {
      '.ssh/id_ed25519': 'private key',
      '.condarc': `channel_alias: ${url}`,
      'muster/muster.toml': `worker.micromamba_mirror = "${url}/releases"`,
      'page.png': '',
      'pool.py': pool,
      'saver.py': saver,
      'peer.py': peerServer,
    });
    laptop = await bed.machine('laptop');
    const prepare = `cp "$1"/examples/sweep/train.py "$1"/examples/hello-web/server.py "$2"
      gcc -o "$2/landlock-version" "$3"
      chmod 700 "$2/muster"; chown -R 65534:65534 "$2"
      for path in /usr/bin/bwrap /usr/local/bin/bwrap; do [ ! -e $path ] || mount --bind /dev/null $path; done`;
    const source = join(import.meta.dirname, '../../support/landlock-version.c');
    await laptop.expect('sh', '-ec', prepare, 'sh', clone, home, source);
    await startNode();
  });

  test('the first task runs, and the node offers no sandbox', async () => {
    assert.match(node.stdout, /Setup +sudo .*setup +\(adds the sandbox/);
    assert.doesNotMatch(node.stdout, /multiprocessing/);
    assert.equal(await expect('muster run -- uname -s'), 'Linux');
  });

  test('a task reads no key and no file of the user, and the error names the remedy', async () => {
    for (const path of ['.ssh/id_ed25519', 'muster/identity/membership.json']) {
      assert.ok(existsSync(join(home, path)), path);
      const error = await failureOf(`muster run -- cat ${home}/${path}`);
      assert.match(error, /Permission denied.*sudo muster setup/s);
    }
    await failureOf(`muster run -- sh -c 'echo >>${home}/.profile'`);
    assert.equal(existsSync(join(home, '.profile')), false);
  });

  test('a task cannot connect to the node’s socket', async () => {
    const request = `curl -sS --unix-socket ${home}/muster/muster.sock http://node/health`;
    await expect(request);
    await failureOf(`muster run -- ${request}`);
  });

  test('the processes of a task connect to each other in a short $TMPDIR', async () => {
    const output = await expect('muster run --no-sync --input pool.py -- python3 pool.py');
    const [, link = ''] = /^\[1, 2\] (\S+)\/tmp$/.exec(output) ?? assert.fail(output);
    await laptop.expect('test', '!', '-L', link);
  });

  test('a task has no network unless it asks', async () => {
    const request = `python3 -c 'import socket; socket.create_connection(("${new URL(url).hostname}", 8000))'`;
    assert.match(await failureOf(`muster run -- ${request}`), /add --network/);
    await expect(`muster run --network -- ${request}`);
  });

  test('a service does not see another machine as a local client', async () => {
    const output = await expect(
      'muster deploy peer --port http --input peer.py -- python3 peer.py 2>&1',
    );
    const [address = '', host] = /http:\/\/([\d.]+):\d+/.exec(output) ?? assert.fail(output);
    assert.equal((await mirror.expect('curl', '-fs', '--noproxy', '*', address)).trim(), host);
    await expect('muster rm peer --yes');
  });

  test('a request for less isolation does not lift the confinement', async () => {
    const error = await failureOf('muster run --isolation none -- true');
    assert.match(error, /worker\.isolation_min/);
  });

  test('the sweep and remote memory work', async () => {
    await expect(
      'muster run --memory 256m --no-sync --checkpoint ckpt --output result.txt -- python3 train.py',
    );
    assert.ok(existsSync(join(home, 'result.txt')));
    const region = await expect('muster mem alloc 64m --quiet');
    await expect(`echo hello | muster mem write ${region}`);
    assert.equal(await expect(`muster mem read ${region} --length 6`), 'hello');
  });

  test('a batch gets its packages, which it cannot change', async () => {
    await expect(
      "muster map --packages tesseract --input {} --output {.}.txt 'tesseract >{.}.txt' ::: *.png",
    );
    const [, prefix] =
      /^tesseract 1 in (.*)/.exec(readFileSync(join(home, 'page.txt'), 'utf8')) ?? [];
    const script = 'echo $TESSERACT_HOME; ! touch $TESSERACT_HOME/bin/new';
    assert.equal(await expect(`muster run --packages tesseract -- sh -c '${script}'`), prefix);
    assert.ok(existsSync(`${prefix}/bin/tesseract`));
  });

  test('a service responds, and a command that enters it is confined too', async () => {
    await expect(
      'muster deploy web --replicas 2 --port http --input server.py -- python3 server.py',
    );
    await expect(
      'curl -fsk --noproxy "*" --resolve web.local:8443:127.0.0.1 https://web.local:8443',
    );
    assert.equal(await expect('muster exec web -- ls'), 'server.py');
    await failureOf(`muster exec web -- cat ${home}/.ssh/id_ed25519`);
    await expect('muster rm web --yes');
  });

  test('a cancelled task can still connect to its processes while it saves its work', async () => {
    const id = await expect(
      'muster run --detach --quiet --no-sync --input saver.py -- python3 saver.py',
    );
    await until('the task is ready', async () => (await expect(`muster logs ${id}`)) === 'ready');
    await expect(`muster tasks cancel ${id}`);
    await until('the task has saved', async () => /saved/.test(await expect(`muster logs ${id}`)));
  });

  test('a Python function runs', async () => {
    const program = 'import muster; print(list(muster.connect().map(abs, [-1, -2])))';
    const result = await expect(`PYTHONPATH=${clone}/clients/python python3 -B -c '${program}'`);
    assert.equal(result, '[1, 2]');
  });

  test('without Landlock, tasks run only after the owner has consented', async () => {
    await stopNode();
    const unconfined = { MUSTER_WORKER_ISOLATION_MAX: 'none' };
    await startNode(unconfined);
    const remedies = /sudo muster setup.*worker\.allow_unconfined/;
    assert.match(node.stdout, remedies);
    assert.match(await failureOf('muster run -- true'), remedies);
    assert.match(await failureOf('muster run --isolation none -- true'), remedies);
    await stopNode();
    await startNode({ ...unconfined, MUSTER_WORKER_ALLOW_UNCONFINED: 'on' });
    await expect('muster run -- true');
    await stopNode();
  });
});
