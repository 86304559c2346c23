// Everything works without this file. It updates pages, and asks for confirmation of actions that cannot be undone.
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
      for (const {name} of [...a.attributes]) if (name !== 'open' && !b.hasAttribute(name)) a.removeAttribute(name);
      for (const {name, value} of b.attributes) if (a.getAttribute(name) !== value) a.setAttribute(name, value);
      sync(a, b);
    }
  }
  while (now.childNodes.length > next.childNodes.length) now.lastChild.remove();
}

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
    if (!latest || live.querySelector('button:hover, button:focus-visible, input:focus, select:focus')) return;
    const chosen = new Set([...live.querySelectorAll('input:checked')].map(box => box.value));
    sync(live, parse(latest));
    for (const box of live.querySelectorAll('input[name=device]')) box.checked = chosen.has(box.value);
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

document.addEventListener('click', e => {
  const menu = document.querySelector('.who[open]');
  if (menu && !menu.contains(e.target)) menu.open = false;
  const all = e.target.closest('input[data-all]');
  if (all) for (const box of all.closest('form').querySelectorAll('input[name=device]')) box.checked = all.checked;
  const copy = e.target.closest('button[data-copy]');
  if (copy) {
    e.preventDefault();
    navigator.clipboard?.writeText(copy.dataset.copy).then(() => { copy.textContent = 'Copied'; });
  }
});

// Put the cursor on the line with the error.
const text = document.querySelector('textarea[data-line]');
if (text && text.dataset.line > 0) {
  const before = text.value.split('\n').slice(0, text.dataset.line - 1).join('\n');
  const from = before.length + (before ? 1 : 0), to = text.value.indexOf('\n', from);
  text.focus();
  text.setSelectionRange(from, to < 0 ? text.value.length : to);
}
