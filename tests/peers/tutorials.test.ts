/** Follows the tutorials for the real JupyterLab and llama.cpp, on a machine with simulated GPUs. */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { FakeGpus } from '../e2e/support/fake-gpus.ts';
import type { MusterNode } from '../e2e/support/muster-node.ts';
import { useTestBed } from '../e2e/support/test-bed.ts';
import { followTutorial, resolveLocally } from '../e2e/support/tutorial.ts';
import { condaPrefix } from '../setup/system-packages.js';
import { tinyModel } from '../support/tiny-model.ts';
import { until } from '../support/until.ts';

const isInstalled = (name: string) => existsSync(join(condaPrefix, 'bin', name));
const skip =
  (process.getuid?.() !== 0 || !['jupyter-lab', 'llama-server'].every(isInstalled)) &&
  'needs root, JupyterLab and llama.cpp';

/** Provides the tutorials' prerequisites. Arguments: the conda environment, the model, a scratch path. */
const install = `
umask 022
mkdir -p "$3/opt/jupyter" "$3/opt/llama" "$3/srv/models" /dev/net
cp "$2" "$3/srv/models/model.gguf"
chmod -R a+rX "$3"
mount --bind "$1" "$3/opt/jupyter"
mount --bind "$1" "$3/opt/llama"
kernel=share/jupyter/kernels/python3/kernel.json
sed 's|"/.*/bin/python"|"/opt/jupyter/bin/python"|' "$1/$kernel" >"$3/kernel.json"
mount --bind "$3/kernel.json" "$3/opt/jupyter/$kernel"
mount --rbind "$3/opt" /opt
mount --bind "$3/srv" /srv
mknod -m 666 /dev/net/tun c 10 200`;

/** Runs a cell over the kernel's WebSocket, as the browser does. Arguments: kernel ID, API key, code. */
const runCell = `
import json, ssl, sys, websocket
kernel, key, code = sys.argv[1:]
channel = websocket.create_connection(f'wss://jupyter.local/api/kernels/{kernel}/channels',
    sslopt={'cert_reqs': ssl.CERT_NONE}, header=['X-API-Key: ' + key], http_no_proxy=['*'])
header = {'msg_id': '1', 'msg_type': 'execute_request', 'session': 's', 'username': '', 'version': '5.3'}
channel.send(json.dumps({'header': header, 'parent_header': {}, 'metadata': {}, 'channel': 'shell',
                         'content': {'code': code, 'silent': False}}))
while (message := json.loads(channel.recv()))['msg_type'] not in ('execute_result', 'error'): pass
print(message['content'])
`;

describe('the tutorials for a GPU machine', { skip }, () => {
  let node: MusterNode;

  useTestBed(async (bed) => {
    node = await bed.node('rig');
    const { machine } = node;
    const gpus = await FakeGpus.plugIn(machine);
    const model = join(machine.directory, 'model.gguf');
    await writeFile(model, tinyModel());
    const scratch = join(machine.directory, 'installed');
    await machine.expect('sh', '-ec', install, 'sh', condaPrefix, model, scratch);
    await resolveLocally(bed.lan, machine, 'jupyter.local', 'models.local');
    await node.up({ env: { PATH: gpus.path } });
  });

  async function keyFor(role: string): Promise<string> {
    const flags = ['--name', role, '--role', role, '--scope', 'gateway', '--quiet'];
    return (await node.expect('keys', 'create', ...flags)).trim();
  }

  function curl(path: string, key: string, ...args: string[]): Promise<string> {
    const options = ['-sSkf', '--noproxy', '*', '-H', `Authorization: Bearer ${key}`];
    return node.machine.expect('curl', ...options, ...args, `https://jupyter.local${path}`);
  }

  test('Jupyter runs a cell with one GPU for an admin, and admits no viewer', async () => {
    const viewerKey = await keyFor('viewer');
    const key = await keyFor('admin');
    async function runPython(code: string): Promise<void> {
      const xsrf = ['--cookie', '_xsrf=token', '-H', 'X-XSRFToken: token'];
      const kernel = await until('Jupyter starts a kernel', () =>
        curl('/api/kernels', key, ...xsrf, '-d', '{}'),
      );
      const args = ['-c', runCell, JSON.parse(kernel).id, key, code];
      const result = await node.machine.expect('/opt/jupyter/bin/python', ...args);
      assert.match(result, /\['\/dev\/nvidia\d'\]/);
      await assert.rejects(curl('/lab', viewerKey), /error: 40[13]/);
    }
    await followTutorial(node.machine, 'jupyter', { home: node.home, runPython });
  });

  test('the LLM server streams a reply, also after it has scaled to zero', async () => {
    await followTutorial(node.machine, 'llm', { home: node.home });
  });
});
