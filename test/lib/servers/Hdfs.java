import com.sun.net.httpserver.HttpServer;
import java.io.File;
import java.net.InetSocketAddress;
import java.nio.file.Files;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.hdfs.MiniDFSCluster;

/** Arguments: a directory, and ports for RPC, WebHDFS and downloads. The user "relevo" owns /data. */
public class Hdfs {
  public static void main(String[] args) throws Exception {
    var data = new File(args[0], "data");
    var settings = new Configuration();
    settings.set("dfs.namenode.safemode.extension", "0");
    var cluster = new MiniDFSCluster.Builder(settings, data)
        .format(!data.exists())
        .nameNodePort(Integer.parseInt(args[1]))
        .nameNodeHttpPort(Integer.parseInt(args[2]))
        .build();
    var files = cluster.getFileSystem();
    files.mkdirs(new Path("/data"));
    files.setOwner(new Path("/data"), "relevo", null);

    // Copies the folder in the query with Hadoop's own client, and answers where the copy is.
    var downloads = HttpServer.create(new InetSocketAddress("127.0.0.1", Integer.parseInt(args[3])), 0);
    downloads.createContext("/", exchange -> {
      var from = new Path(exchange.getRequestURI().getQuery());
      var to = Files.createTempDirectory(data.getParentFile().toPath(), "copy") + "/all";
      if (files.exists(from)) files.copyToLocalFile(false, from, new Path(to), true);
      exchange.sendResponseHeaders(200, 0);
      exchange.getResponseBody().write(to.getBytes());
      exchange.close();
    });
    downloads.start();
    System.out.println("HDFS is up");
  }
}
