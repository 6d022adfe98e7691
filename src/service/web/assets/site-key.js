// The key of an encrypted off-site copy: the ring's recovery sheet, and the question for the key before a restore.

import { call } from './wire.js';
import { make } from './word.js';
import { byId, quoted } from './dom.js';
import { edit } from './dialog.js';
import { MOUNT, commands, madeOn, paragraph, showSheet } from './sheet.js';
import * as owner from './owner.js';

/** @typedef {import('./site-form.js').Site} Site */

/** @param {string[]} texts */
const steps = (...texts) => make('ol', {}, ...texts.map((it) => make('li', {}, ...quoted(it))));

/**
 * Shows the key of the copy at a site. The board sends it only over TLS, so a page without TLS leads there first.
 * @param {string} name
 * @param {boolean} [isOffer] The sheet appears only if the owner has not confirmed it.
 */
export async function openSheet(name, isOffer = false) {
  /** @type {import('./site-form.js').State} */
  const { sites } = await call('get_sites', {});
  const encryption = sites.find((it) => it.name === name)?.encryption;
  if (isOffer && (!encryption || encryption.has_sheet || encryption.is_locked)) return undefined;
  if (!owner.current().private) return owner.enter();
  const { key } = await call('get_copy_key', { site: name });
  return showSheet({
    title: `Recovery sheet: your ring at ${name}`,
    question: encryption?.has_sheet ? undefined : { task: 'Print or copy this sheet, and put it away.', answer: 'I have the sheet', confirm: () => call('set_site', { name, has_sheet: true }) },
    parts: [
      paragraph(`Keep this sheet safe, away from your home, and not with the board at ${name}. ${madeOn()}`),
      make('div', { class: 'blank', id: 'sheet-key' }, 'Key of the copy:', make('code', {}, key)),
      paragraph('The copy is encrypted. This key opens it, also if you forget your ring’s password. The backup of a computer needs the password on its own sheet.'),
      make('p', { class: 'blank' }, 'Where the copy is, and the password of its page:'),
      make('h3', {}, 'Get a few files back'),
      steps(`On the network at ${name}, go to \`roundel.local\`, and log in.`, 'Under Sites, find the folder, and choose Open.', 'Type the key above. Download a file, a folder or everything.'),
      make('h3', {}, 'Get everything back'),
      steps('Set up a new ring, and choose Invite a site under Sites.', `On the page of ${name}, choose Pair again under Sites, and paste the invitation.`,
        'On the new ring’s page, choose Restore everything, and type the key above.'),
      make('div', { id: 'sheet-commands' },
        make('h3', {}, 'If only the disk is left'),
        paragraph(`Attach the disk of ${name} to a Linux computer that has roundel. Do not format it. \`lsblk\` shows its largest partition, here \`sdb1\`. The second command asks for the key:`),
        commands(MOUNT, 'sudo roundel extract /mnt --to saved', 'sudo chown -R "$USER" saved'))],
  });
}

/**
 * Opens the form of a restore. If this ring lacks the copy's key, the form asks for it first.
 * @param {Site} site
 * @param {import('./dialog.js').Form} form
 */
export function editRestore({ name, encryption }, form) {
  if (!encryption?.is_locked) return edit(form);
  if (!owner.current().private) return owner.enter();
  edit({
    ...form,
    fields: [{ name: 'secret', label: 'Key or password', type: 'password', hint: 'The copy is encrypted. Type the key on the recovery sheet of your earlier ring, or the password of that ring’s page.' },
      { name: 'shown', label: 'Show what I type', type: 'checkbox' }, ...form.fields],
    async submit(values) {
      await call('unlock_copy', { site: name, secret: values.secret });
      return form.submit(values);
    },
  });
  const [field, shown] = /** @type {HTMLInputElement[]} */ (['field-secret', 'field-shown'].map(byId));
  // A browser would fill in the new ring's password.
  field.autocomplete = 'one-time-code';
  shown.onclick = () => { field.type = shown.checked ? 'text' : 'password'; };
  return byId('form').addEventListener('close', () => { field.value = ''; }, { once: true });
}
