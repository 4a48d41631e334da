//! Lists the Pods of a member or a backup, each with its first image: `list_pods PATH`.

use std::error::Error;

use etcdsnap_engine::Reader;

fn main() -> Result<(), Box<dyn Error>> {
    let member = Reader::open(std::env::args_os().nth(1).ok_or("usage: list_pods PATH")?)?;
    for (namespace, name, pod) in member.objects("pod", &Default::default())?.answer {
        println!("{namespace}/{name} {}", pod?.json()["spec"]["containers"][0]["image"]);
    }
    Ok(())
}
