// The shared dialogs: a confirmation, a form that is built from a list of fields, and a notice.

import { Failure } from './wire.js';
import { make, say } from './word.js';
import { byId, quoted, report } from './dom.js';

/**
 * @typedef {Record<string, any>} Values
 * @typedef {object} Field
 * @property {string} name
 * @property {string} label
 * @property {string} [type] An input type, `lines`, or `set` for several of the options. Text by default.
 * @property {string[][]} [options] Values and labels. They make the field a list, unless it is a `set`.
 * @property {any} [value]
 * @property {string} [hint]
 * @property {'name' | 'bucket'} [spelling] The rule to which the typed text is adapted.
 * @property {(name: string) => string} [complete] Turns the adapted text into the value, unless it is empty.
 * @property {boolean} [isOptional]
 * @property {boolean} [isFixed]
 * @property {(values: Values) => boolean} [when] Whether the field applies.
 * @typedef {object} Form
 * @property {string} title
 * @property {string[]} [texts] Paragraphs above the fields.
 * @property {Field[]} fields
 * @property {(values: Values) => Promise<unknown>} submit
 * @property {string} [word] The label of the main button.
 * @property {() => void} [remove]
 */

const OTHER_ANSWERS = ['sure-other', 'sure-third'];

/** @type {(id: string) => HTMLDialogElement} */
const dialogOf = (id) => /** @type {HTMLDialogElement} */ (byId(id));

/** @type {(part: Node | string) => Node} */
const paragraphOf = (part) => (typeof part === 'string' ? make('p', {}, part) : part);

/**
 * Keeps Escape from closing a dialog with unsaved input, and asks before the page is left.
 * Browsers let a page cancel the `cancel` event only once, so the key is intercepted too.
 * @param {string} id
 * @param {() => boolean} isChanged
 */
export function protect(id, isChanged) {
  /** @param {Event} event */
  const hold = (event) => {
    if (!dialogOf(id).open || !isChanged() || document.querySelector('#sure[open], #confirm[open]')) return;
    event.preventDefault();
    const cancel = dialogOf(id).querySelector('[id$=cancel]')?.textContent;
    report(`${id}-fault`, `Your changes are not stored yet. Save them, or choose ${cancel} to discard them.`);
  };
  byId(id).addEventListener('cancel', hold);
  addEventListener('beforeunload', (event) => dialogOf(id).open && isChanged() && event.preventDefault());
  document.addEventListener('keydown', (event) => event.key === 'Escape' && hold(event));
}

/**
 * Opens a dialog whose main button runs `work`. It closes on success, and shows any failure.
 * @param {string} id
 * @param {string} title
 * @param {string} word
 * @param {() => unknown} work
 */
function open(id, title, word, work) {
  const go = /** @type {HTMLButtonElement} */ (byId(`${id}-go`));
  say(byId(`${id}-title`), title);
  say(go, word);
  go.classList.toggle('danger', /^(Delete|Erase|Erase and use|Keep no trash|Purge|Remove|Replace|Revoke)$/.test(word));
  report(`${id}-fault`, '');
  byId(`${id}-cancel`).onclick = () => dialogOf(id).close();
  byId(`${id}-form`).onsubmit = async (event) => {
    event.preventDefault();
    go.disabled = true;
    try {
      await work();
      dialogOf(id).close();
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      report(`${id}-fault`, error);
    } finally {
      go.disabled = false;
    }
  };
  dialogOf(id).showModal();
}

/**
 * Asks for a confirmation before `work` runs.
 * @param {string} title
 * @param {(Node | string)[]} texts
 * @param {string} word
 * @param {() => unknown} work
 * @param {import('./dom.js').Action} [other] A further answer, which may ask a question of its own.
 */
export function ask(title, texts, word, work, other) {
  byId('sure-texts').replaceChildren(...texts.map(paragraphOf));
  for (const id of OTHER_ANSWERS) byId(id).hidden = true;
  if (other) {
    report(OTHER_ANSWERS[0], other[0]);
    byId(OTHER_ANSWERS[0]).onclick = () => {
      dialogOf('sure').close();
      other[1]();
    };
  }
  open('sure', title, word, work);
  byId('sure-cancel').focus();
}

/**
 * Asks a question, after any confirmation that is open. Returns the label of the chosen button, or
 * an empty string if the user cancels.
 * @param {string} title
 * @param {string[]} texts
 * @param {string} word
 * @param {(string | undefined)[]} others The labels of up to two more answers.
 * @returns {Promise<string>}
 */
export async function choose(title, texts, word, ...others) {
  const dialog = dialogOf('sure');
  const closed = () => new Promise((resolve) => { dialog.addEventListener('close', resolve, { once: true }); });
  while (dialog.open) await closed();
  let answer = '';
  ask(title, texts, word, () => { answer = word; });
  OTHER_ANSWERS.forEach((id, at) => {
    report(id, others[at] ?? '');
    byId(id).onclick = () => {
      answer = others[at] ?? '';
      dialog.close();
    };
  });
  await closed();
  return answer;
}

/**
 * Shows something that the user must copy now. It leaves the document when the dialog closes.
 * @param {string} title
 * @param {(Node | string)[]} parts
 */
export function reveal(title, parts) {
  say(byId('notice-title'), title);
  byId('notice-texts').replaceChildren(...parts.map(paragraphOf));
  byId('notice-close').onclick = () => dialogOf('notice').close();
  byId('notice').onclose = () => dialogOf('notice').open || byId('notice-texts').replaceChildren();
  dialogOf('notice').showModal();
}

/** @type {?HTMLElement} The last control outside a dialog that had the focus. */
let opener = null;
addEventListener('focusin', ({ target }) => {
  if (target instanceof HTMLElement && !target.closest('dialog')) opener = target;
});
// A browser returns the focus only to a control that is still shown, which one in an earlier dialog is not.
addEventListener('close', () => {
  if (document.querySelector('dialog[open]') || document.activeElement?.closest('body > :not(dialog)')) return;
  (opener?.checkVisibility() ? opener : byId('content')).focus({ preventScroll: true });
}, true);

// Back closes a dialog as Escape does, and stays in the view. The viewer has a step of its own in the history.
const { navigation } = /** @type {any} */ (window);
navigation?.addEventListener('navigate', (/** @type {any} */ event) => {
  const open = 'dialog[open]:not(#viewer)';
  const dialog = /** @type {any} */ (document.activeElement?.closest(open) ?? document.querySelector(open));
  if (event.navigationType !== 'traverse' || !dialog) return;
  event.preventDefault();
  dialog.requestClose();
});

/** @type {() => boolean} */
let isFormChanged = () => false;
protect('form', () => isFormChanged());

/** @param {Form} form */
export function edit({ title, texts = [], fields, submit, word = 'Save', remove }) {
  const rows = fields.map(rowOf);
  const values = () => Object.fromEntries(fields.map((field, at) => [field.name, valueOf(field, rows[at])]));
  const update = () => fields.forEach((field, at) => {
    rows[at].hidden = field.when?.(values()) === false;
    const [valid, typed] = [valueOf(field, rows[at]), rows[at].querySelector('input')?.value.trim()];
    if (field.spelling) say(rows[at].lastElementChild, valid === typed ? '' : `It will be called ${valid}.`);
  });
  const initial = JSON.stringify(values());
  isFormChanged = () => JSON.stringify(values()) !== initial;
  byId('form-fields').replaceChildren(...texts.map((text) => make('p', {}, text)), ...rows);
  byId('form-fields').oninput = () => {
    report('form-fault', '');
    update();
  };
  byId('form-fields').onchange = update;
  update();
  byId('form-remove').hidden = !remove;
  byId('form-remove').onclick = () => {
    dialogOf('form').close();
    remove?.();
  };
  open('form', title, word, () => {
    const empty = fields.find((it, at) => !rows[at].hidden && !it.isOptional && values()[it.name] === '');
    const short = fields.find((it, at) => !rows[at].hidden && it.spelling === 'bucket' && /^..?$/.test(String(values()[it.name])));
    if (short) throw new Failure(`“${short.label}” needs at least three letters or digits.`);
    if (!empty) return Promise.resolve(submit(values())).catch((error) => { throw relabelled(error, fields); });
    byId(`field-${empty.name}`).focus();
    throw new Failure(`Fill in “${empty.label}” first.`);
  });
}

/**
 * A board names a parameter, where the user has seen the label of its field.
 * @param {unknown} error
 * @param {Field[]} fields
 */
function relabelled(error, fields) {
  if (!(error instanceof Failure)) return error;
  error.message = error.message.replace(/[Pp]arameter '(\w+)'/g, (whole, name) => {
    const field = fields.find((it) => it.name === name);
    return field ? `“${field.label}”` : whole;
  });
  return error;
}

/**
 * @param {Field} field
 * @returns {HTMLElement}
 */
function rowOf({ name, label, type = 'text', options, value, hint, isFixed, spelling }) {
  const id = `field-${name}`;
  /** @type {(text: string, attributes: object) => HTMLElement} */
  const box = (text, attributes) => make('label', {}, make('input', { type: 'checkbox', ...attributes }), text);
  if (type === 'checkbox') return make('div', { class: 'choice' }, box(label, { id, checked: Boolean(value) }));
  if (type === 'set') {
    const boxes = (options ?? []).map(([it, text]) => box(text, { value: it, checked: value.includes(it) }));
    return make('fieldset', { class: 'choice', id }, make('legend', {}, label), ...boxes);
  }
  const attributes = { id, readonly: isFixed, spellcheck: 'false', autocapitalize: 'off', 'aria-describedby': hint && `${id}-hint` };
  const control = options ? make('select', attributes, ...options.map(([it, text]) => make('option', { value: it }, text)))
    : type === 'lines' ? make('textarea', attributes) : make('input', { type, ...attributes });
  if (value !== undefined) control.value = value;
  return make('div', { class: 'field' }, make('label', { for: id }, label), control,
    hint && make('p', { class: 'quiet', id: `${id}-hint` }, ...quoted(hint)), spelling && make('p', { class: 'spelling', role: 'status' }));
}

/**
 * @param {Field} field
 * @param {HTMLElement} row
 */
function valueOf({ type, spelling, complete = (name) => name, isFixed }, row) {
  const controls = /** @type {HTMLInputElement[]} */ ([...row.querySelectorAll('input, select, textarea')]);
  if (type === 'set') return controls.filter((it) => it.checked).map((it) => it.value);
  if (spelling && !isFixed) {
    const typed = controls[0].value.trim();
    return typed && complete(spelt(typed, spelling));
  }
  if (type === 'file') return controls[0].files?.[0] ?? '';
  return type === 'checkbox' ? controls[0].checked : controls[0].value;
}

/**
 * Returns the nearest spelling that a board accepts. A text that has none stays, for the board to explain.
 * @param {string} text
 * @param {'name' | 'bucket'} rule
 */
function spelt(text, rule) {
  const plain = text.normalize('NFKD').replace(/[\p{M}'’]/gu, '').replaceAll('ß', 'ss');
  const words = rule === 'bucket' ? plain.toLowerCase().match(/[a-z\d.-]+/g) : plain.match(/[\w-]+/g);
  return words?.join('-') ?? text;
}
