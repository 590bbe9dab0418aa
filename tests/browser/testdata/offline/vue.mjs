// A form in Vue, which keeps the client, a read and a document in refs.
import { createApp, ref } from 'vue/dist/vue.esm-browser.prod.js';

const template = `
  <input aria-label="Title" :value="value.title" @input="setTitle($event.target.value)">
  <form @submit.prevent="add"><input aria-label="Item" name="entry"> <button>Add</button></form>
  <label v-for="item in value.items" :key="item.id">
    <input type="checkbox" :checked="item.done" @change="tick(item.id, $event.target.checked)">{{ item.name }}
  </label>
  <p>{{ unsent }} unsent</p>`;

export async function mount(key) {
  const list = ref(await openList(key));
  const [value, unsent] = [ref(list.value.value), ref(list.value.unsent)];
  list.value.subscribe(() => {
    value.value = list.value.value;
    unsent.value = list.value.unsent;
  });
  const edit = (change) => list.value.edit((copy) => void change(copy));
  const setTitle = (title) => edit((copy) => Object.assign(copy, { title }));
  const tick = (id, done) =>
    edit(({ items }) =>
      Object.assign(
        items.find((item) => item.id === id),
        { done },
      ),
    );
  const add = ({ target: form }) => {
    edit(({ items }) => items.push({ id: crypto.randomUUID(), name: form.elements.entry.value }));
    form.reset();
  };
  createApp({ template, setup: () => ({ value, unsent, setTitle, tick, add }) }).mount('main');
  const read = async () => ref(await ref(client).value.get('docs', key)).value.json();
  return { list, value, read };
}
