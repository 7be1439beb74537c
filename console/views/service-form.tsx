/** The form that deploys a service. */

import { signal } from '@preact/signals';
import { withPublishedPorts } from '../../src/services/model/publish-option.ts';
import { request, unwrapForm } from '../api/api.ts';
import { closePanel } from '../api/keyboard.ts';
import { navigate } from '../api/location.ts';
import { bindField, Form, TextField } from '../components/form.tsx';
import { Panel } from '../components/panel.tsx';
import { changedSettings, emptyGatewayForm } from '../model/gateway-form.ts';
import { portsOf } from '../model/service-ports.ts';
import {
  emptyService,
  type ServiceTemplate,
  serviceTemplates,
} from '../model/service-templates.ts';
import { emptyForm, specOf } from '../model/task-form.ts';
import { GatewayFields } from './gateway-fields.tsx';
import { AllowUntrusted } from './node-trust.tsx';

/**
 * The form's values. They are module state so that they survive navigation until the service is
 * deployed.
 */
const draft = signal(emptyService);
const allowUntrusted = signal(false);
const gatewayDraft = signal(emptyGatewayForm);
const field = (key: keyof typeof emptyService) => bindField(draft, key);

/** The optional fields: form key, API field name, label and hint. */
const optionalFields = [
  [
    'port',
    'ports',
    'Port',
    'A number, or a name to get a free port in $PORT. Leave empty for no public port.',
  ],
  ['expose', 'expose', 'Private ports', 'e.g. 5432. Reachable only by linked services.'],
  ['publish', 'publish', 'Published ports', 'e.g. 2222:22 53/udp. Open on every node.'],
  ['health', 'health', 'Health check', 'HTTP path, e.g. /ready'],
  ['memory', 'memory_bytes', 'Memory', 'e.g. 2g'],
  ['node', 'node', 'Node', 'Leave empty for any node.'],
  ['secrets', 'secrets', 'Secrets', 'Secret names, passed as environment variables.'],
  ['volume', 'volumes', 'Volume', 'Mount path, e.g. /data. The volume is named after the service.'],
] as const;

/** The most recently selected template. */
const selectedTemplate = signal<ServiceTemplate | null>(null);

function applyTemplate(template: ServiceTemplate): void {
  selectedTemplate.value = template;
  const { replicas, node } = draft.value;
  draft.value = { ...emptyService, replicas, node, ...template.form };
}

async function deploy(): Promise<void> {
  const { name, port, expose, publish, health, replicas, secrets, volume, ...task } = draft.value;
  // Do not wrap the command in `sh -c` for a container image, because some images have no shell.
  const parsed = specOf({ ...emptyForm, ...task, isShell: task.image === '' });
  const ports = withPublishedPorts(portsOf(port, expose), publish.split(/[\s,]+/).filter(Boolean));
  const spec = {
    ...unwrapForm(parsed).spec,
    ...(selectedTemplate.value?.form.image === task.image && selectedTemplate.value.extraSpec),
    ...(Object.keys(ports).length > 0 && { ports }),
    ...(secrets !== '' && { secrets: secretsOf(secrets) }),
    ...(volume !== '' && { volumes: { [name]: volume } }),
    ...(allowUntrusted.value && { allow_untrusted: true }),
    ...(health !== '' && { health: { http: health } }),
  };
  // Untouched fields are omitted, so that redeploying a service does not turn off its sign-in.
  const settings = changedSettings(gatewayDraft.value);
  await request('POST /services', { name, replicas: Number(replicas), ...settings, spec });
  draft.value = emptyService;
  allowUntrusted.value = false;
  gatewayDraft.value = emptyGatewayForm;
  selectedTemplate.value = null;
  navigate(`/services/${name}`);
}

/** Creates a service, or updates the one with the same name, and then opens its panel. */
export function DeployPanel() {
  return (
    <Panel title="Deploy service">
      <Form action="Deploy" cancel="Close" onCancel={closePanel} onSubmit={deploy}>
        <Templates />
        <TextField
          label="Name"
          name="name"
          value={field('name')}
          hint="Also used as the hostname: NAME.local"
        />
        <TextField
          label="Container image"
          name="image"
          value={field('image')}
          required={false}
          hint="e.g. nginx:1. Leave empty to run a program installed on the node."
        />
        <TextField
          label="Command"
          name="command"
          value={field('command')}
          required={draft.value.image === ''}
          hint="e.g. python3 -m http.server $PORT. Runs in a shell unless an image is set. Leave empty to use the image’s command."
        />
        <div class="grid">
          {optionalFields.map(([key, name, label, hint]) => (
            <TextField key={key} value={field(key)} required={false} {...{ name, label, hint }} />
          ))}
          <TextField
            label="Replicas"
            name="replicas"
            value={field('replicas')}
            inputMode="decimal"
            pattern="\d+"
          />
        </div>
        <GatewayFields draft={gatewayDraft} />
        <AllowUntrusted
          isOn={allowUntrusted.value}
          onChange={(isOn) => {
            allowUntrusted.value = isOn;
          }}
        />
      </Form>
    </Panel>
  );
}

/** Buttons that prefill the form from a template. */
function Templates() {
  const template = selectedTemplate.value;
  return (
    <>
      <p class="muted">Start from a template, or fill in the form:</p>
      <div class="buttons">
        {serviceTemplates.map((option) => (
          <button type="button" key={option.title} onClick={() => applyTemplate(option)}>
            {option.title}
          </button>
        ))}
      </div>
      {template === null ? null : (
        <p>
          {template.setupNotes}{' '}
          {template.source === undefined ? null : (
            <a href={template.source} target="_blank" rel="noreferrer">
              Documentation
            </a>
          )}
        </p>
      )}
    </>
  );
}

function secretsOf(text: string): Record<string, string> {
  const names = text.split(/[\s,]+/).filter((name) => name !== '');
  return Object.fromEntries(names.map((name) => [name, name]));
}
