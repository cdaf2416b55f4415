//! `quorate certs`. It checks the folder and prepares all files before it writes the first one.

mod authority;
mod certificate;
mod folder;
mod names;

use std::collections::BTreeMap;
use std::process::ExitCode;

use rcgen::{KeyPair, PublicKeyData, SubjectPublicKeyInfo};
use time::{Duration, OffsetDateTime};

pub(crate) use self::names::{Node, domain};

use self::authority::Authority;
use self::certificate::{names_of, parse, read_certificates, read_key};
use self::folder::{File, Folder};
use self::names::Holder;
use super::CommandError;
use super::args::CertsArgs;
use crate::terminal::{print, visible};

const TOKENS: [(&str, &str); 3] = [
    ("data.token", "permits reads and writes"),
    ("admin.token", "also permits administration"),
    ("metrics.token", "permits only metrics"),
];

/// The files to write, in order.
struct Plan<'a> {
    folder: Folder<'a>,
    authority: Authority,
    now: OffsetDateTime,
    /// That of the new certificates.
    expiry: OffsetDateTime,
    files: Vec<File>,
}

pub(super) fn run(args: &CertsArgs) -> Result<ExitCode, CommandError> {
    let plan = Plan::of(args, OffsetDateTime::now_utc()).map_err(CommandError::Input)?;
    for file in &plan.files {
        plan.folder.write(file).map_err(|error| {
            let path = plan.folder.path(&file.name);
            CommandError::Refused(format!("cannot write {path}: {error}"))
        })?;
    }
    print(plan.report(args)).map_err(CommandError::Output)?;
    Ok(ExitCode::SUCCESS)
}

impl<'a> Plan<'a> {
    fn of(args: &'a CertsArgs, now: OffsetDateTime) -> Result<Self, String> {
        let folder = Folder(&args.folder);
        let place = args.folder.display();
        let present = folder.holders()?;
        if args.domain.is_none() && present.is_empty() {
            return Err(format!(
                "{place} has no certificate to renew. Check the path, or create some with --domain \
                 and --node"
            ));
        }
        let (authority, files) = match Authority::read(folder, now)? {
            Some(authority) => (authority, Vec::new()),
            None if present.is_empty() => {
                Authority::create(now).map(|(it, files)| (it, files.into()))?
            }
            None => {
                return Err(format!(
                    "{place} has certificates, but not their CA. Put {} and {} back. For a new CA, \
                     name a new folder",
                    authority::CERTIFICATE,
                    authority::KEY
                ));
            }
        };
        let mut plan = Self {
            folder,
            expiry: (now + Duration::days(args.days.into())).min(authority.expiry),
            authority,
            now,
            files,
        };
        if let Some(domain) = &args.domain {
            for (holder, hosts) in wanted(args)? {
                plan.issue(holder, holder.name(domain)?, hosts)?;
            }
        } else {
            present.into_iter().try_for_each(|it| plan.renew(it))?;
        }
        for (name, about) in TOKENS.into_iter().filter(|(name, _)| !folder.has(name)) {
            let token = random_hex::<32>()? + "\n";
            plan.files.push(File::new(name, token, about));
        }
        Ok(plan)
    }

    /// Keeps the holder's key, if the folder has it.
    fn issue(&mut self, holder: Holder, name: String, hosts: &[String]) -> Result<(), String> {
        let stem = holder.stem();
        let file = format!("{stem}.pem");
        let mut names = vec![name.clone()];
        names.extend(hosts.iter().filter(|it| **it != name).cloned());
        if let Some(old) = read_certificates(self.folder, &file)? {
            let old = names_of(&parse(&old[0])?).unwrap_or_default();
            if !old.iter().any(|it| it.eq_ignore_ascii_case(&name)) {
                return Err(format!(
                    "{} is for {old:?}, and not for {name}. Check --domain, and give each cluster \
                     a folder of its own. To change the domain, first move that file away",
                    self.folder.path(&file)
                ));
            }
            if hosts.is_empty() {
                names = old;
            }
        }
        let key_file = format!("{stem}.key");
        let key = if let Some(key) = read_key(self.folder, &key_file)? {
            key
        } else {
            let key = KeyPair::generate().map_err(crypto_failure)?;
            let about = format!("the key of {file}");
            self.files
                .push(File::new(key_file, key.serialize_pem(), about));
            key
        };
        self.certify(holder, &names, &key)
    }

    /// Needs no private key of the holder, which may have moved to its machine.
    fn renew(&mut self, holder: Holder) -> Result<(), String> {
        let file = format!("{}.pem", holder.stem());
        let path = self.folder.path(&file);
        let refusal = |why: &str| {
            format!(
                "cannot renew {path}: {why}. Move it away, or issue it again with --domain and \
                 --node or --client"
            )
        };
        let old = read_certificates(self.folder, &file)?.ok_or_else(|| refusal("it is gone"))?;
        let old = parse(&old[0])?;
        if !self.authority.has_issued(&old) {
            return Err(refusal("another CA has issued it"));
        }
        let names = names_of(&old);
        let names = names.ok_or_else(|| refusal("it must have only DNS names and IP addresses"))?;
        let key = SubjectPublicKeyInfo::from_der(old.public_key().raw);
        self.certify(holder, &names, &key.map_err(|it| refusal(&it.to_string()))?)
    }

    fn certify(
        &mut self,
        holder: Holder,
        names: &[String],
        key: &impl PublicKeyData,
    ) -> Result<(), String> {
        let name = format!("{}.pem", holder.stem());
        self.files.push(File {
            text: (self.authority).issue(holder, names, key, self.now, self.expiry)?,
            replaces: self.folder.has(&name),
            about: format!("for {}, until {}", names.join(", "), self.expiry.date()),
            name,
        });
        Ok(())
    }

    /// Says what was written, and what to do next.
    fn report(&self, args: &CertsArgs) -> String {
        let place = args.folder.display().to_string();
        let place = visible(&place);
        let width = self.files.iter().map(|it| it.name.len()).max().unwrap_or(0);
        let mut text = String::new();
        for file in &self.files {
            let verb = if file.replaces { "Renewed" } else { "Created" };
            text += &format!("{verb}  {:width$}  {}\n", file.name, visible(&file.about));
        }
        text.push('\n');
        if self.expiry < self.now + Duration::days(args.days.into()) {
            text += &format!(
                "Warning: the CA expires on {}, so the certificates end then too. Before that day, \
                 create a new CA\nin a new folder, and replace the old one on all nodes and \
                 clients.\n",
                self.expiry.date()
            );
        }
        if self.files.iter().any(|it| it.replaces) {
            text += "Copy each renewed certificate over the old one. The nodes load it without a \
                     restart.\n";
        }
        let is_new_key = |it: &File| it.name.rsplit('.').next() == Some("key");
        if self.files.iter().any(is_new_key) {
            text += "Give each node or client ca.pem, and its own certificate and key. The nodes \
                     of `quorate serve`\nalso need the tokens. Keep ca.key away from the nodes.\n";
        }
        let has_written = |name| self.files.iter().any(|it| it.name == name);
        if !has_written(authority::KEY) && TOKENS.iter().any(|(name, _)| has_written(name)) {
            text += "The nodes do not know a new token. Copy one only if you mean to add or \
                     replace it.\n";
        }
        let folder = shlex::try_quote(&place).unwrap_or_else(|_| place.clone());
        text + &format!(
            "Keep this folder, and run `quorate certs {folder}` before {} to renew.\n",
            self.expiry.date()
        )
    }
}

/// The holders that the options name, with their hosts.
fn wanted(args: &CertsArgs) -> Result<BTreeMap<Holder, &[String]>, String> {
    let mut wanted = BTreeMap::from_iter(args.client.then_some((Holder::Client, &[][..])));
    for Node { holder, hosts } in &args.nodes {
        if wanted.insert(*holder, hosts).is_some() {
            return Err(format!(
                "--node names {} twice. List all its hosts in one option, separated by commas",
                holder.stem()
            ));
        }
    }
    Ok(wanted)
}

fn random<const N: usize>() -> Result<[u8; N], String> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|error| format!("cannot get random bytes: {error}"))?;
    Ok(bytes)
}

fn random_hex<const N: usize>() -> Result<String, String> {
    Ok(random::<N>()?.map(|byte| format!("{byte:02x}")).concat())
}

#[allow(clippy::needless_pass_by_value)] // why: it is an argument of `map_err`.
fn crypto_failure(error: rcgen::Error) -> String {
    format!("cannot create a key or a certificate: {error}")
}
