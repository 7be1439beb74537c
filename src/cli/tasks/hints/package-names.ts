/**
 * The packages of conda-forge that hints may name. A name from an error message or a script could belong to
 * an attacker, or to another program: conda-forge's `identify` is not ImageMagick. Add only reviewed entries.
 */

/** Parses words of the form `PACKAGE`, or `PACKAGE:NAME,NAME` if it provides other names. */
function table(text: string, packageOf = (name: string) => name): ReadonlyMap<string, string> {
  return new Map(
    text
      .trim()
      .split(/\s+/)
      .flatMap((entry) => {
        const [name = entry, provided = name] = entry.split(':');
        return provided.split(',').map((each) => [each, packageOf(name)] as const);
      }),
  );
}

export const packageOfProgram = table(`
  python:python,python3 r-base:Rscript,R nodejs:node,npm,npx openjdk:java,javac,jar maven:mvn julia octave
  perl ruby php lua go rust:cargo,rustc uv
  c-compiler:cc,gcc cxx-compiler:c++,g++ fortran-compiler:gfortran make cmake ninja
  imagemagick:convert,magick,mogrify,identify,montage,composite graphicsmagick:gm libwebp:cwebp,dwebp
  libvips:vips,vipsthumbnail exiftool pngquant ffmpeg:ffmpeg,ffprobe sox lame libflac:flac
  tesseract ocrmypdf ghostscript:gs,ps2pdf poppler:pdftotext,pdftoppm,pdfinfo,pdfimages,pdfunite qpdf
  pandoc tectonic typst graphviz:dot,neato gnuplot librsvg:rsvg-convert
  gdal:gdal_translate,gdalwarp,gdalinfo,gdaldem,ogr2ogr,ogrinfo cdo nco:ncks,ncra gromacs:gmx openbabel:obabel
  jq miller:mlr ripgrep:rg gawk:awk,gawk bc sqlite:sqlite3 duckdb-cli:duckdb libxml2:xmllint parallel
  tar bzip2:bzip2,bunzip2 xz zstd lz4 pigz zip unzip p7zip:7z curl wget rsync rclone git
  pytest nbconvert:jupyter-nbconvert papermill yt-dlp`);

export const packageOfPythonModule = table(`
  numpy pandas scipy matplotlib seaborn plotly polars pyarrow python-duckdb:duckdb statsmodels sympy numba
  scikit-learn:sklearn scikit-image:skimage xgboost lightgbm pytorch:torch torchvision jax transformers
  pillow:PIL opencv:cv2 imageio pytesseract librosa nltk spacy networkx joblib dask xarray h5py netcdf4:netCDF4
  geopandas shapely rasterio astropy biopython:Bio rdkit openpyxl pypdf pyyaml:yaml beautifulsoup4:bs4 lxml
  requests httpx tqdm click rich jinja2 python-dateutil:dateutil sqlalchemy flask fastapi uvicorn pytest`);

export const packageOfRLibrary = table(
  `boot MASS Matrix survival nlme mgcv lattice cluster rpart nnet tidyverse ggplot2 dplyr tidyr readr purrr
  stringr tibble lubridate data.table jsonlite readxl lme4 glmnet randomForest caret forecast zoo sf igraph
  Rcpp knitr rmarkdown optparse`,
  (name) => `r-${name.toLowerCase()}`,
);
