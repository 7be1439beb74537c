/** Entry point of the web console: installs the global listeners and renders the shell. */

import { render } from 'preact';
import { guardDrafts } from './api/drafts.ts';
import { closeMenus } from './api/keyboard.ts';
import { followLinks } from './api/location.ts';
import { followSignOuts } from './api/session.ts';
import { applyTheme } from './api/theme.ts';
import { Shell } from './views/shell.tsx';

const root = document.querySelector('#app');
if (root !== null) {
  applyTheme();
  followLinks();
  closeMenus();
  guardDrafts();
  followSignOuts();
  render(<Shell />, root);
}
