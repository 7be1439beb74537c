/** The form that deploys a service. */

import { signal } from '@preact/signals';
import { request, unwrapForm } from '../../api/api.ts';
import { draftOf } from '../../api/drafts.ts';
import { navigate } from '../../api/location.ts';
import { CopyText } from '../../components/copy.tsx';
import { bindField, TextField } from '../../components/form.tsx';
import { Panel } from '../../components/panel.tsx';
import { changedSettings, unsetGatewayForm } from '../../model/gateway-form.ts';
import { emptyService, serviceSpecOf } from '../../model/service-form.ts';
import { type ServiceTemplate, serviceTemplates } from '../../model/service-templates.ts';
import { AllowUntrusted } from '../nodes/node-trust.tsx';
import { type PlannedChange, PlannedForm } from './changes.tsx';
import { GatewayFields } from './gateway-fields.tsx';

const draft = draftOf('new service', emptyService).values;
const allowUntrusted = signal(false);
const gatewayDraft = draftOf('new gateway', unsetGatewayForm).values;
const field = (key: keyof typeof emptyService) => bindField(draft, key);

/** Optional fields: form key, API field name, label and hint. */
type Fields = readonly (readonly [
  key: keyof typeof emptyService,
  name: string,
  label: string,
  hint: string,
])[];

const portFields: Fields = [
  [
    'port',
    'ports',
    'Port',
    'A number, or a name to get a free port in $PORT. Leave empty for no URL.',
  ],
  ['expose', 'expose', 'Private ports', 'e.g. 5432. Reachable only by linked services.'],
  ['publish', 'publish', 'Published ports', 'e.g. 2222:22 53/udp. Open on every gateway.'],
  ['health', 'health', 'Health check', 'HTTP path, e.g. /ready'],
];
const resourceFields: Fields = [
  ['memory', 'memory_bytes', 'Memory', 'e.g. 2g'],
  ['gpus', 'gpus', 'GPUs', 'For each replica, e.g. 1'],
  ['gpuMemory', 'gpu_memory_bytes', 'GPU memory', 'e.g. 8g, to share a GPU with other workloads.'],
  ['node', 'node', 'Node', 'Leave empty for any node.'],
];
const storageFields: Fields = [
  [
    'volumes',
    'volumes',
    'Volumes',
    'One NAME:/path per line. A path alone, e.g. /data, mounts a volume that is named after the service.',
  ],
  [
    'mounts',
    'mounts',
    'Mounts',
    'One directory of the node per line, e.g. /srv/photos:/photos. Add :rw to write to it. Unless you are an admin, the node must share it.',
  ],
];

function OptionalFields({ fields, rows }: { readonly fields: Fields; readonly rows?: number }) {
  return (
    <>
      {fields.map(([key, name, label, hint]) => (
        <TextField
          key={key}
          value={field(key)}
          required={false}
          name={name}
          label={label}
          hint={hint}
          {...(rows && { rows })}
        />
      ))}
    </>
  );
}

/** The most recently selected template. */
const selectedTemplate = signal<ServiceTemplate | null>(null);

function applyTemplate(template: ServiceTemplate): void {
  selectedTemplate.value = template;
  const { replicas, node } = draft.value;
  draft.value = { ...emptyService, replicas, node, ...template.form };
  gatewayDraft.value = { ...unsetGatewayForm, ...template.gateway };
}

async function planDeployment(): Promise<PlannedChange> {
  const { name, image, replicas } = draft.value;
  const template = selectedTemplate.value;
  const extraSpec = {
    ...(template?.form.image === image && template.extraSpec),
    ...(allowUntrusted.value && { allow_untrusted: true }),
  };
  const { spec } = unwrapForm(serviceSpecOf(draft.value, extraSpec));
  const settings = unwrapForm(changedSettings(gatewayDraft.value)).value;
  const input = { name, replicas: Number(replicas), ...settings, spec };
  return {
    plan: await request('POST /services/plan', { ...input, show_values: true }),
    apply: (consent) => request('POST /services', { ...input, ...consent }),
  };
}

function openDeployed(): void {
  const { name } = draft.value;
  draft.value = emptyService;
  allowUntrusted.value = false;
  gatewayDraft.value = unsetGatewayForm;
  selectedTemplate.value = null;
  navigate(`/services/${name}`);
}

/** Creates a service, or updates the one with the same name, and then opens its panel. */
export function DeployPanel() {
  return (
    <Panel title="Deploy service">
      <PlannedForm
        action="Deploy"
        values={[draft.value, gatewayDraft.value, allowUntrusted.value]}
        makePlan={planDeployment}
        onApplied={openDeployed}
      >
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
        {draft.value.image === '' && (
          <TextField
            label="Packages"
            name="packages"
            value={field('packages')}
            required={false}
            hint="e.g. nodejs, pip:flask. Each node installs them from conda-forge or the Python index."
          />
        )}
        <TextField
          label="Command"
          name="command"
          value={field('command')}
          required={draft.value.image === ''}
          hint="e.g. python3 -m http.server $PORT. Runs in a shell unless an image is set. Leave empty to use the image’s command."
        />
        <TextField
          label="Environment variables"
          name="env"
          value={field('variables')}
          required={false}
          rows={2}
          hint="One NAME=value per line. For passwords, use secrets."
        />
        <TextField
          label="Secrets"
          name="secrets"
          value={field('secrets')}
          required={false}
          hint="Secret names, passed as environment variables."
        />
        <h3>Ports and access</h3>
        <div class="grid">
          <OptionalFields fields={portFields} />
        </div>
        <GatewayFields draft={gatewayDraft} isOptional />
        <small class="muted">
          Unless you set Access, a new service requires no sign-in, and an existing one keeps its
          setting.
        </small>
        <h3>Storage</h3>
        <OptionalFields fields={storageFields} rows={2} />
        <h3>Resources</h3>
        <div class="grid">
          <OptionalFields fields={resourceFields} />
          <TextField label="Replicas" name="replicas" value={field('replicas')} numeric="whole" />
        </div>
        <AllowUntrusted
          isOn={allowUntrusted.value}
          onChange={(isOn) => {
            allowUntrusted.value = isOn;
          }}
        />
      </PlannedForm>
    </Panel>
  );
}

/** Buttons that prefill the form from a template. */
function Templates() {
  const template = selectedTemplate.value;
  return (
    <>
      <p class="muted">
        Start from a template, fill in the form, or{' '}
        <a href="/projects/_new">deploy a Compose file</a>.
      </p>
      <div class="buttons">
        {serviceTemplates.map((option) => (
          <button
            type="button"
            key={option.title}
            aria-pressed={option === template}
            onClick={() => applyTemplate(option)}
          >
            {option.title}
          </button>
        ))}
      </div>
      {template === null ? null : (
        <div class="notice">
          {template.setupNotes}
          {template.setupCommand === undefined ? null : <CopyText text={template.setupCommand} />}
          {template.source === undefined ? null : (
            <div>
              <a href={template.source} target="_blank" rel="noreferrer">
                {template.title} documentation
              </a>
            </div>
          )}
        </div>
      )}
    </>
  );
}
