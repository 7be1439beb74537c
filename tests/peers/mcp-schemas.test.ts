/** Has the real llama.cpp compile the grammar for every MCP tool. */
import assert from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { publishedSchema } from '../../src/interfaces/mcp/routes/published-schema.ts';
import { allTools } from '../../src/interfaces/mcp/routes/server.ts';
import type { Running } from '../e2e/support/execute.ts';
import type { Machine } from '../e2e/support/machine.ts';
import { useTestBed } from '../e2e/support/test-bed.ts';
import { condaPrefix, missingPackages } from '../setup/system-packages.js';
import { tinyModel } from '../support/tiny-model.ts';
import { until } from '../support/until.ts';

const skip =
  (process.getuid?.() !== 0 || missingPackages(['llama.cpp=*=cpu*']).length > 0) &&
  'needs root and llama.cpp';

/** Qwen's format of tool calls. The prompt has only the names of the tools, which keeps it short. */
const template = `{%- if tools %}<|im_start|>system
<tools>{% for t in tools %} {{ t.function.name }}{% endfor %}</tools><|im_end|>
{% endif %}{%- for m in messages %}<|im_start|>{{ m.role }}
{{ m.content or '' }}{% for c in m.tool_calls or [] %}
<tool_call>
{"name": "{{ c.function.name }}", "arguments": {{ c.function.arguments if c.function.arguments is string else c.function.arguments | tojson }}}
</tool_call>{% endfor %}<|im_end|>
{% endfor %}{%- if add_generation_prompt %}<|im_start|>assistant
{% endif %}`;

describe('llama.cpp', { skip }, () => {
  let machine: Machine;
  let server: Running;
  const curl = (path: string, ...args: string[]) =>
    machine.expect('curl', '-sS', '--noproxy', '*', ...args, `http://127.0.0.1:8080${path}`);

  useTestBed(async (bed) => {
    machine = await bed.machine('rig');
    const model = join(machine.directory, 'model.gguf');
    await writeFile(model, tinyModel());
    const flags = ['--model', model, '-t', '1', '-np', '1', '--jinja', '--chat-template', template];
    server = machine.start(join(condaPrefix, 'bin/llama-server'), flags, { isLongRunning: true });
    await until('the model is loaded', () => curl('/health', '-f'));
  });

  async function complete(schemaOf: (input: object) => object): Promise<string> {
    const tools = allTools.map(({ name, input }) => ({
      type: 'function',
      function: { name, parameters: schemaOf(input) },
    }));
    const request = join(machine.directory, 'request.json');
    const messages = [{ role: 'user', content: 'hi' }];
    await writeFile(request, JSON.stringify({ max_tokens: 1, messages, tools }));
    return await curl('/v1/chat/completions', '--json', `@${request}`);
  }

  test('compiles the published schemas, but not the full ones', async () => {
    const errors = () => (server.stdout + server.stderr).match(/failed to parse grammar/gi) ?? [];
    assert.match(await complete(publishedSchema), /"choices"/);
    await until('the request is logged', () => /total time/.test(server.stdout + server.stderr));
    assert.deepEqual(errors(), []);
    const response = await complete((input) => input);
    await until(
      'the grammar is rejected',
      () => errors().length > 0 || response.includes('"error"'),
    );
  });
});
