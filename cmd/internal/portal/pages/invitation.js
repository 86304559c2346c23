// The page of an invitation works without this file. It adds the buttons that copy, and goes on when the command has run.
'use strict';

// An iPad calls itself a Mac.
if (!location.search && location.pathname !== '/signin/phone' && document.querySelector('.systems [aria-current]')?.search === '?for=macos' && navigator.maxTouchPoints > 1) {
  location.replace('?for=ios');
}

for (const button of document.querySelectorAll('button.copy')) {
  const label = button.textContent;
  button.hidden = !navigator.clipboard;
  button.addEventListener('click', async () => {
    await navigator.clipboard.writeText(button.previousElementSibling.textContent);
    button.textContent = 'Copied';
    setTimeout(() => { button.textContent = label; }, 3000);
  });
}

const progress = document.getElementById('progress');
if (progress) {
  const notUsedYet = 202, tooManyRequests = 429;
  const check = async () => {
    const answer = await fetch(progress.href, {redirect: 'manual'}).catch(() => null);
    if (answer && answer.status !== notUsedYet && answer.status !== tooManyRequests && answer.status < 500) location.replace(progress.href);
    else setTimeout(check, 3000);
  };
  setTimeout(check, 3000);
}

// A page with a cause is there to be read, so it is loaded again only when the result has changed.
const again = document.getElementById('again');
if (again) {
  setInterval(async () => {
    const answer = await fetch(again.href).catch(() => null);
    if (answer?.ok && !(await answer.text()).includes(`data-stage="${again.dataset.stage}"`)) location.replace(again.href);
  }, 5000);
}
