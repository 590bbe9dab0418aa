"""Prints yrs.txt: updates of Yjs and Yrs, each with the state that both encode after they have read it.

Run it in this directory, with the package pycrdt installed and after "make js-client".
"""

import subprocess
from importlib.metadata import version

from pycrdt import Array, Doc, Map, Text, XmlElement, XmlFragment, XmlText

NUMBERS = [0.000001, 1e-7, 0.1, 1 / 3, 1.0, -0.0, 2.0**31, 2.0**53, 1e21, 1.2345678901234567e-200, 1e300]
TEXT = 'é😀/"\\\n\u007f\u2028'


def run_yjs(statements: str, client_id: int = 8) -> bytes:
    """Returns the state of a Y.Doc after the statements have changed it."""
    script = f"""import * as Y from 'yjs';
        const doc = new Y.Doc();
        doc.clientID = {client_id};
        {statements};
        process.stdout.write(Y.encodeStateAsUpdate(doc));"""
    return subprocess.check_output(["node", "--input-type=module", "-e", script], cwd="../../client/js")


def run_yrs(root: Array | Map | Text | XmlFragment) -> bytes:
    doc = Doc(client_id=7)
    doc["root"] = root
    return doc.get_update()


def yrs_text() -> bytes:
    doc = Doc(client_id=7)
    text = doc.get("root", type=Text)
    text.insert(0, "tea", {"numbers": NUMBERS, "title": TEXT})
    text.insert_embed(1, {"numbers": NUMBERS, "title": TEXT, "width": 100})
    return doc.get_update()


JS_VALUE = f"{{ numbers: {NUMBERS}, title: {TEXT!a}, b: 1, a: null }}".replace("\\U0001f600", "😀")
UPDATES = {
    "Yrs-subdocument": run_yrs(Map({"page": Doc()})),
    "Yrs-formats-and-embeds": yrs_text(),
    "Yrs-values": run_yrs(Array([*NUMBERS, TEXT, b"\x00\xff", None, {"b": NUMBERS, "a": True}, Map({"n": 1})])),
    "Yrs-XML": run_yrs(XmlFragment([XmlElement("p", {"class": "note"}, [XmlText(TEXT)])])),
    "Yjs-subdocument": run_yjs("doc.getMap().set('page', new Y.Doc({ guid: 'a', autoLoad: true, meta: { n: 1 } }))"),
    "Yjs-formats-and-embeds": run_yjs(f"doc.getText().insertEmbed(0, {JS_VALUE}, {{ style: {JS_VALUE} }})"),
    "Yjs-values": run_yjs(f"doc.getArray().push([{JS_VALUE}, NaN, -Infinity, [5n, undefined]])"),
    "Yjs-proto-key": run_yjs("""doc.getMap().set('o', JSON.parse('{"__proto__": {"a": 1}, "b": 2}'))"""),
}

print(f"# Written by yrs.py with pycrdt {version('pycrdt')}. Columns: name, update, state in Yjs, state in Yrs.")
for name, update in UPDATES.items():
    reader = Doc()
    reader.apply_update(update)
    in_yjs = run_yjs(f"Y.applyUpdate(doc, Buffer.from('{update.hex()}', 'hex'))", client_id=9)
    print(name, update.hex(), in_yjs.hex(), reader.get_update().hex())
