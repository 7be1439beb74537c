/** Runs the commands in docs/guides/recipes.md and models.md with the real JupyterLab and llama.cpp. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { chmod, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { promisify } from 'node:util';
import { openAiClient } from '../../src/gateway/testing/openai-client.ts';
import { type MusterHome, startMuster } from '../browser/muster-home.ts';
import { condaPrefix } from '../setup/system-packages.js';
import { tinyModel } from '../support/tiny-model.ts';
import { until } from '../support/until.ts';

const host = '127.0.6.31';
const execute = promisify(execFile);
const readGuide = (name: string) =>
  readFile(new URL(`../../docs/guides/${name}`, import.meta.url), 'utf8');
const guide = (await readGuide('recipes.md')) + (await readGuide('models.md'));
const skip =
  !['jupyter-lab', 'llama-server'].every((name) => existsSync(join(condaPrefix, 'bin', name))) &&
  'JupyterLab and llama.cpp are not installed';

/** Runs a cell over the kernel's WebSocket, as the browser does. Arguments: URL, API key, address. */
const runCell = `
import json, socket, ssl, sys, urllib.parse, websocket
url, key, address = urllib.parse.urlparse(sys.argv[1]), *sys.argv[2:]
tls = ssl._create_unverified_context().wrap_socket(
    socket.create_connection((address, url.port or 443)), server_hostname=url.hostname)
channel = websocket.create_connection(sys.argv[1], socket=tls, header=['X-API-Key: ' + key])
header = {'msg_id': '1', 'msg_type': 'execute_request', 'session': 's', 'username': '', 'version': '5.3'}
channel.send(json.dumps({'header': header, 'parent_header': {}, 'metadata': {}, 'channel': 'shell',
                         'content': {'code': '6 * 7', 'silent': False}}))
while (message := json.loads(channel.recv()))['msg_type'] != 'execute_result': pass
print(message['content']['data']['text/plain'])
`;

describe('the application recipes', { skip }, () => {
  let node: MusterHome;
  let models: string;

  before(async () => {
    models = await mkdtemp(join(tmpdir(), 'muster-models-'));
    await chmod(models, 0o755);
    await writeFile(join(models, 'model.gguf'), tinyModel());
    node = await startMuster(host);
    await node.muster('share', condaPrefix);
  });
  after(async () => {
    await node.stop();
    await rm(models, { recursive: true });
  });

  /** Runs the first shell block of a section, with the programs mounted from the conda environment. */
  async function follow(section: string): Promise<void> {
    const [, block = ''] =
      new RegExp(`## ${section}\n.*?\`\`\`sh\n(.*?)\`\`\``, 's').exec(guide) ?? [];
    const script = block
      .replaceAll('/srv/models', models)
      .replace(' -- ', ` --mount ${condaPrefix} --env PATH=${condaPrefix}/bin:/usr/bin -- `);
    const { argv, env } = node.terminalCommand();
    await execute(
      'bash',
      [
        '-ec',
        `argv=("$@"); muster() { "\${argv[@]}" "$@" </dev/null; }\n${script}`,
        'bash',
        ...argv,
      ],
      { env },
    );
  }

  const json = async (...args: string[]) =>
    JSON.parse(await node.muster(...args, '--format', 'json'));
  const keyFor = async (role: string): Promise<string> =>
    (
      await json(
        'keys',
        'create',
        '--name',
        crypto.randomUUID(),
        '--role',
        role,
        '--scope',
        'gateway',
      )
    ).key;

  async function curl(url: string, key: string, ...args: string[]): Promise<string> {
    const options = ['-sSk', '--fail', '--noproxy', '*', '--connect-to', `::${host}:`];
    return (await execute('curl', [...options, '-H', `Authorization: Bearer ${key}`, ...args, url]))
      .stdout;
  }

  test('Jupyter runs a cell for an operator, and admits no viewer', async () => {
    await follow('Jupyter');
    const { url } = await json('services', 'show', 'jupyter');
    const viewerKey = await keyFor('viewer');
    const key = await keyFor('operator');
    const xsrf = ['--cookie', '_xsrf=token', '-H', 'X-XSRFToken: token'];
    const kernel = await until('Jupyter starts a kernel', () =>
      curl(`${url}/api/kernels`, key, ...xsrf, '-d', '{}'),
    );
    const channel = `${String(url).replace('https', 'wss')}/api/kernels/${JSON.parse(kernel).id}/channels`;
    const { stdout } = await execute(join(condaPrefix, 'bin', 'python'), [
      '-c',
      runCell,
      channel,
      key,
      host,
    ]);
    assert.equal(stdout, '42\n');
    await assert.rejects(curl(`${url}/lab`, viewerKey), /error: 40[13]/);
    await node.muster('services', 'remove', 'jupyter', '--yes');
  });

  test('the LLM server streams a reply, also after it has scaled to zero', async () => {
    await follow('Deploy a model');
    const { models_url: url } = await json('services', 'show', 'llm');
    const caPem = await node.muster('ca', 'show', '--pem');
    const key = await keyFor('viewer');
    const chat = async (apiKey: string) => {
      const stream = await openAiClient(url, apiKey, host, caPem).chat.completions.create({
        model: 'small',
        messages: [{ role: 'user', content: 'Hello' }],
        stream: true,
        max_completion_tokens: 8,
        temperature: 0,
      });
      const chunks = await Array.fromAsync(stream);
      return chunks.map(({ choices }) => choices[0]?.delta.content ?? '').join('');
    };
    const reply = /[a-z]/;
    assert.match(await until('the server replies', () => chat(key)), reply);
    await assert.rejects(chat('wrong'), { status: 401 });

    await node.muster('services', 'update', 'llm', '--idle', '5s');
    await until(
      'the server sleeps',
      async () => (await json('services', 'show', 'llm')).state === 'sleeping',
    );
    assert.match(await chat(key), reply);
  });
});
