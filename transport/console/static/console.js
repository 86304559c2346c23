// Everything works without this file. It updates pages, shows times in the browser's zone, marks the field of an error, and
// asks for confirmation of actions that cannot be undone.
'use strict';

// sync makes the children of one element like those of another, and changes only what is different: a button keeps its focus, an open
// part stays open.
function sync(now, next) {
  for (let i = 0; i < next.childNodes.length; i++) {
    const a = now.childNodes[i], b = next.childNodes[i];
    if (!a) {
      now.append(b.cloneNode(true));
    } else if (a.nodeName !== b.nodeName || a.dataset?.key !== b.dataset?.key) {
      a.replaceWith(b.cloneNode(true));
    } else if (a.nodeType !== Node.ELEMENT_NODE) {
      if (a.data !== b.data) a.data = b.data;
    } else {
      if (a.nodeName === 'INPUT' && a.type !== 'hidden' && a.name === b.name) continue; // it belongs to the user
      for (const {name} of [...a.attributes]) if (name !== 'open' && !b.hasAttribute(name)) a.removeAttribute(name);
      for (const {name, value} of b.attributes) if (name !== 'open' && a.getAttribute(name) !== value) a.setAttribute(name, value);
      sync(a, b);
    }
  }
  while (now.childNodes.length > next.childNodes.length) now.lastChild.remove();
}

const localTime = new Intl.DateTimeFormat(undefined, {dateStyle: 'medium', timeStyle: 'short'});

// localize shows the times below an element in the time zone and the language of the browser.
function localize(root) {
  for (const time of root.querySelectorAll('time')) time.textContent = localTime.format(new Date(time.dateTime));
  for (const element of root.querySelectorAll('[title$=" UTC"]')) {
    element.title = element.title.replace(/(\d{4}-\d\d-\d\d) (\d\d:\d\d) UTC$/, (text, day, clock) => {
      const time = new Date(`${day}T${clock}Z`);
      return isNaN(time) ? text : localTime.format(time);
    });
  }
  return root;
}
localize(document);

const deviceBoxes = () => [...document.querySelectorAll('input[type=checkbox][name=device]')];

function countSelection() {
  const label = document.querySelector('[data-count]');
  if (label) label.textContent = deviceBoxes().filter(box => box.checked).length + ' selected';
}
countSelection();

const live = document.getElementById('live');
if (live) {
  let source, latest;
  const lost = document.getElementById('lost');
  const stale = document.getElementById('stale');
  const parse = html => new DOMParser().parseFromString('<div>' + html + '</div>', 'text/html').body.firstChild;
  // The banner is above the live part, so each update carries its text.
  const showAge = () => {
    stale.textContent = parse(latest).querySelector('[data-stale]')?.textContent ?? '';
    stale.hidden = !stale.textContent;
  };
  const show = () => {
    // Do not move a button that the user is about to press.
    if (!latest || live.querySelector('button:hover, button:focus-visible, input:not([type=checkbox]):focus, select:focus, td.box:hover')) return;
    const chosen = new Set([...live.querySelectorAll('input:checked')].map(box => box.value));
    sync(live, localize(parse(latest)));
    for (const box of deviceBoxes()) box.checked = chosen.has(box.value);
    countSelection();
    latest = undefined;
  };
  const listen = () => {
    if (document.hidden) {
      source?.close(); // a browser has few connections for each server
      source = undefined;
    } else if (!source) {
      source = new EventSource(live.dataset.page);
      source.onmessage = e => { lost.hidden = true; latest = e.data; showAge(); show(); };
      source.onerror = () => {
        if (source.readyState === EventSource.CLOSED) location.reload(); // the session ended
        setTimeout(() => { lost.hidden = source?.readyState !== EventSource.CONNECTING; }, 2000);
      };
    }
  };
  setInterval(show, 500);
  document.addEventListener('visibilitychange', listen);
  listen();
}

document.addEventListener('submit', e => {
  const question = e.submitter?.dataset.ask || e.target.dataset.ask;
  if (question && !confirm(question)) e.preventDefault();
});

document.addEventListener('change', e => {
  if (e.target.matches('[data-submit]')) e.target.form.requestSubmit();
});

// A click with Shift selects all rows since the last click.
let lastBox;
function selectRange(box, extend) {
  const boxes = deviceBoxes(), ends = [boxes.indexOf(lastBox), boxes.indexOf(box)];
  if (extend && ends[0] >= 0) {
    for (const other of boxes.slice(Math.min(...ends), Math.max(...ends) + 1)) other.checked = box.checked;
  }
  lastBox = box;
}

document.addEventListener('click', e => {
  const menu = document.querySelector('.who[open]');
  if (menu && !menu.contains(e.target)) menu.open = false;
  const all = e.target.closest('input[data-all]');
  if (all) for (const box of deviceBoxes()) box.checked = all.checked;
  if (e.target.matches('input[type=checkbox][name=device]')) selectRange(e.target, e.shiftKey);
  countSelection();
  const copy = e.target.closest('button[data-copy]');
  if (copy) {
    e.preventDefault();
    navigator.clipboard?.writeText(copy.dataset.copy).then(() => { copy.textContent = 'Copied'; });
  }
});

// Mark the field that has caused an error, and show the message beside it. An update would remove the message from the live part.
const error = document.getElementById('error');
const field = error?.dataset.field && [...document.getElementsByName(error.dataset.field)].findLast(f => f.form?.method === 'post');
if (field && field.type !== 'hidden' && field.type !== 'checkbox') {
  field.setAttribute('aria-invalid', 'true');
  field.setAttribute('aria-describedby', error.id);
  field.closest('details')?.setAttribute('open', '');
  if (!live?.contains(field) && !field.closest('.row') && !field.closest('.editor')) field.after(error);
  field.focus();
}

// The editor is a transparent text field above a copy of its lines. The copy has the numbers and the mark, and sets the height.
const editor = document.querySelector('.editor textarea');
if (editor) {
  const lines = editor.previousElementSibling, wrong = lines.querySelector('.wrong');
  const copyLines = () => {
    editor.value.split('\n').forEach((text, i) => {
      const line = lines.children[i] ?? lines.appendChild(document.createElement('div'));
      if (line.textContent === text) return;
      line.textContent = text;
      line.className = '';
    });
    for (let extra = lines.children.length - editor.value.split('\n').length; extra > 0; extra--) lines.lastChild.remove();
    editor.scrollTop = 0;
  };
  editor.addEventListener('input', copyLines);
  addEventListener('pageshow', copyLines); // the browser may have restored an edited text
  if (wrong) {
    const range = new Range(), mark = wrong.querySelector('mark');
    range.setStart(lines, 0);
    range.setEndBefore(mark);
    const from = range.toString().length + [...lines.children].indexOf(wrong);
    editor.focus({preventScroll: true});
    editor.setSelectionRange(from, from + mark.textContent.length);
    wrong.scrollIntoView({block: 'center'});
  }
  if (error?.dataset.field === 'rules' || wrong) {
    editor.parentNode.after(error);
    error.classList.add('pinned');
  }
}
