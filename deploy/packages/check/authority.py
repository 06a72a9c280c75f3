"""Issues certificates in the form in which cert-manager puts them into secrets."""

import pathlib
import shutil

from containers import run


class Authority:
    def __init__(self, dir: pathlib.Path) -> None:
        self.dir = dir
        self.certificate = dir / "ca.crt"
        self._key = dir / "ca.key"
        _create("authority", self.certificate, self._key)

    def issue(self, name: str, *hosts: str) -> pathlib.Path:
        """Returns the folder `name`, with tls.crt, tls.key and ca.crt.

        The certificate is for a client. With `hosts`, such as DNS:example.com, it is for a server too.
        """
        folder = self.dir / name
        folder.mkdir()
        shutil.copy(self.certificate, folder)
        options = ["-CA", str(self.certificate), "-CAkey", str(self._key)]
        options += ["-addext", "basicConstraints=critical,CA:FALSE"]
        if hosts:
            options += ["-addext", f"subjectAltName={','.join(hosts)}"]
        options += ["-addext", f"extendedKeyUsage={'serverAuth,clientAuth' if hosts else 'clientAuth'}"]
        _create(name, folder / "tls.crt", folder / "tls.key", *options)
        return folder


def _create(subject: str, certificate: pathlib.Path, key: pathlib.Path, *options: str) -> None:
    new_key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc", "-keyout", str(key))
    # Long enough that no node warns of its expiry.
    lifetime = ("-days", "365")
    run("openssl", "req", "-x509", *new_key, *lifetime, "-out", str(certificate), "-subj", f"/CN={subject}", *options)
